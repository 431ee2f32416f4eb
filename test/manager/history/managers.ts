// The histories of three managers, n1 to n3, over one store and on a fake clock.
import { randomBytes } from 'node:crypto'
import { PassThrough } from 'node:stream'
import { History, LogLine, ServiceLogsResponse, type Task, type TimelineEntry } from '#proto'
import { nullLogger, unavailable } from '../../../src/common/index.js'
import { type HistoryDisk, SegmentStore } from '../../../src/manager/history/index.js'
import type { TimelineFilter } from '../../../src/manager/timeline/index.js'
import { Timeline, type TimelineModules } from '../../../src/manager/timeline/timeline.js'
import type { TestCluster } from '../support/cluster.js'
import type { FakeClock } from '../support/fake-clock.js'
import { FakeRaft, startMonitor } from '../support/monitor.js'

export class MemoryDisk implements HistoryDisk {
  readonly files = new Map<string, Uint8Array>()
  free = 2 ** 40
  key = randomBytes(32)
  makeDirectory = async () => {}
  readFile = async (path: string) => this.files.get(path) ?? null
  replaceFile = async (path: string, bytes: Uint8Array) => void this.files.set(path, bytes)
  list = async () => [...this.files.keys()].map((path) => path.slice(1))
  remove = async (path: string) => void this.files.delete(path)
  freeBytes = async () => this.free

  open(clock: Pick<FakeClock, 'now'>): SegmentStore {
    return new SegmentStore({ disk: this, dir: '', key: () => this.key, clock, logger: nullLogger })
  }
}

export const response = (...lines: string[]): ServiceLogsResponse =>
  ServiceLogsResponse.create({
    lines: lines.map((text) => LogLine.create({ stream: 1, data: Buffer.from(`${text}\n`) })),
  })

export class Managers {
  readonly disks = { n1: new MemoryDisk(), n2: new MemoryDisk(), n3: new MemoryDisk() }
  readonly running = new Map<string, Timeline>()
  readonly raft = new FakeRaft()
  readonly #monitor
  #leader = ''
  tailOf: TimelineModules['tailOf'] = async function* (task: Task) {
    yield response(`last words of ${task.id}`)
  }

  constructor(private readonly c: TestCluster) {
    this.#monitor = startMonitor(c, this.raft)
    for (const id of ['n1', 'n2', 'n3'] as const) this.start(id)
    this.elect('n1')
  }

  start(id: keyof Managers['disks']): void {
    const { store, clock } = this.c
    const isLeading = () => this.#leader === id
    const link = {
      get leading() {
        return isLeading()
      },
      read: async (_: unknown, remote: (client: object) => unknown) => remote(this.#clientOfLeader()),
    }
    const timeline = new Timeline({
      ...{ store, clock, logger: nullLogger, selfId: () => id, history: this.disks[id].open(clock) },
      ...{ link: link as never, authorise: () => null as never },
      tailOf: (...args) => this.tailOf(...args),
    })
    timeline.start(this.#monitor)
    this.running.set(id, timeline)
  }

  elect(id: string): void {
    this.#leader = id
    this.running.get(id)!.startRecording()
  }

  async stop(id: string): Promise<void> {
    await this.running.get(id)!.stop()
    this.running.delete(id)
  }

  async entries(filter: Partial<TimelineFilter> = {}, id = this.#leader): Promise<readonly TimelineEntry[]> {
    return (await this.running.get(id)!.list({ limit: 10_000, ...filter })).entries
  }

  async lines(filter: Partial<TimelineFilter> = {}, id = this.#leader): Promise<string[]> {
    return (await this.entries(filter, id)).map((e) => `${e.subjectName} ${e.message}`)
  }

  #clientOfLeader(): object {
    const handlers = this.running.get(this.#leader)?.handlers()
    if (!handlers) throw unavailable('noLeader', 'no leader')
    return {
      makeServerStreamRequest(path: string, _serialize: unknown, _deserialize: unknown, request: unknown) {
        const name = path.split('/').at(-1) as keyof typeof History
        const stream = Object.assign(new PassThrough({ objectMode: true }), { cancel() {} })
        const handler = handlers[name] as (call: unknown, callback: unknown) => void
        handler({ request, getAuthContext: () => ({}) }, (error: Error | null, value: never) =>
          error ? stream.destroy(error) : stream.end(Buffer.from(History[name].response.encode(value))),
        )
        return stream
      },
    }
  }
}
