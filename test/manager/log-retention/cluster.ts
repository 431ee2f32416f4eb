// The leader and the nodes of log retention in one process, with real files and the real shoal-logs.
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { type Duplex, duplexPair } from 'node:stream'
import type { ExecutionContext } from 'ava'
import {
  Annotations,
  Cluster,
  ClusterSpec,
  Node,
  NodeDescription,
  NodeRole,
  NodeState,
  NodeStatus,
  Service,
  ServiceSpec,
  Task,
} from '#proto'
import type { LogSearchItemJson } from '../../../src/common/api/log-search.js'
import {
  type Clock,
  Emitter,
  newHexId,
  newObjectId,
  nullLogger,
  STACK_LABEL,
  systemClock,
} from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import type { EngineEvent } from '../../../src/engine/index.js'
import type { ApiModules, Loop } from '../../../src/manager/feature/index.js'
import { LogRetentionControl } from '../../../src/manager/log-retention/control.js'
import { CALL_TIMEOUT_MS, REPAIR_DELAY_MS } from '../../../src/manager/log-retention/options.js'
import type { LogSearchRequest } from '../../../src/manager/log-retention/search.js'
import { NodeLogs } from '../../../src/worker/index.js'
import type { NamedContainer } from '../../../src/worker/logs/origin.js'
import { nativeDirectory } from '../../support/native-directory.js'
import { until } from '../../support/until.js'
import { leadingStore } from '../support/cluster.js'
import type { FakeClock } from '../support/fake-clock.js'

/** Delays are a hundred times as short. Timeouts stay, so that a slow machine changes no result. */
const shortened = (ms: number): number => (ms < CALL_TIMEOUT_MS || ms === REPAIR_DELAY_MS ? ms / 100 : ms)

const clockWithOffset = (offsetMs: () => number): Clock => ({
  now: () => systemClock.now() + offsetMs(),
  monotonic: () => systemClock.monotonic(),
  after: (ms, fn) => systemClock.after(shortened(ms), fn),
  every: (ms, fn) => systemClock.every(ms, fn),
  sleep: (ms, signal) => systemClock.sleep(shortened(ms), signal),
})

export interface TestContainer extends NamedContainer {
  readonly path: string
  readonly maxFiles: number
  /** Appends lines as the shim does. */
  write(lines: readonly string[], timeMs?: number): void
  remove(): void
}

let lineCount = 0

export class TestNode {
  readonly containers = new Map<string, TestContainer>()
  readonly events = new Emitter<EngineEvent>()
  readonly warnings: string[] = []
  readonly clock = clockWithOffset(() => this.clockOffsetMs)
  clockOffsetMs = 0
  logs: NodeLogs | null = null

  constructor(
    readonly id: string,
    public dir: string,
  ) {}

  /** The paths of its segments. */
  get files(): string[] {
    const names = existsSync(this.dir) ? readdirSync(this.dir) : []
    return names.filter((name) => name.endsWith('.zst')).map((name) => join(this.dir, name))
  }

  async start(): Promise<void> {
    const get = (id: string): TestContainer => this.containers.get(id)!
    this.logs = new NodeLogs(
      { program: join(nativeDirectory, 'shoal-logs'), dir: this.dir },
      {
        clock: this.clock,
        logger: { ...nullLogger, warn: (message) => void this.warnings.push(message) },
        events: { listen: (listener) => this.events.on(listener) },
        containers: {
          get,
          list: () => [...this.containers.values()],
          localLog: (id) => ({ ...get(id), attributes: {} }),
        },
      },
    )
    await this.logs.start()
  }
}

/** Two managers, m1 and m2, and the worker w1. */
export class TestCluster {
  readonly #dir = mkdtempSync(join(tmpdir(), 'shoal-kept-logs-'))
  readonly #clock = clockWithOffset(() => 0)
  readonly store = leadingStore(this.#clock as FakeClock).store
  readonly m1 = new TestNode('m1', join(this.#dir, 'm1'))
  readonly m2 = new TestNode('m2', join(this.#dir, 'm2'))
  readonly w1 = new TestNode('w1', join(this.#dir, 'w1'))
  readonly nodes = [this.m1, this.m2, this.w1]
  readonly control = new LogRetentionControl({
    store: this.store,
    clock: this.#clock,
    logger: nullLogger,
    readBarrier: async () => {},
    link: { call: (local: () => unknown) => local() },
    history: { names: async () => [] },
    openTunnel: async (nodeId: string) => this.#connect(nodeId),
  } as unknown as ApiModules)
  #loop: Loop | null = null

  async start(t: ExecutionContext, settings: Partial<ClusterSpec> = {}): Promise<this> {
    await this.store.update((tx) => {
      const spec = ClusterSpec.create({ logRetentionSeconds: 86_400, ...settings })
      tx.create('cluster', Cluster.create({ id: 'cluster', spec }))
      for (const { id } of this.nodes) {
        const description = NodeDescription.create({ hostname: id, features: [...FEATURES] })
        tx.create('node', Node.create({ id, description, role: id === 'w1' ? NodeRole.WORKER : NodeRole.MANAGER }))
      }
    })
    for (const node of this.nodes) await this.up(node)
    this.#loop = this.control.startLoop()
    t.teardown(async () => {
      await this.#loop?.stop()
      for (const node of this.nodes) await node.logs?.stop()
      rmSync(this.#dir, { recursive: true })
    })
    return this
  }

  async up(node: TestNode): Promise<void> {
    await node.start()
    await this.setState(node, NodeState.NODE_READY)
  }

  async down(node: TestNode): Promise<void> {
    const { logs } = node
    node.logs = null
    await this.setState(node, NodeState.NODE_DOWN)
    await logs?.stop()
  }

  async configure(settings: Partial<ClusterSpec>): Promise<void> {
    await this.store.update((tx) =>
      tx.update('cluster', { ...tx.cluster()!, spec: { ...tx.cluster()!.spec!, ...settings } }),
    )
  }

  /** Starts a task. The part of the name before "_" is the stack. */
  async run(node: TestNode, name: string, { labels = {}, maxFiles = 3 } = {}): Promise<TestContainer> {
    const taskId = newObjectId()
    const serviceId = this.store.view().byName('service', name)?.id ?? newObjectId()
    await this.store.update((tx) => {
      const annotations = Annotations.create({ name, labels: { [STACK_LABEL]: name.split('_')[0]!, ...labels } })
      if (!tx.get('service', serviceId))
        tx.create('service', Service.create({ id: serviceId, spec: ServiceSpec.create({ annotations }) }))
      tx.create('task', Task.create({ id: taskId, serviceId, nodeId: node.id }))
    })
    const id = newHexId()
    const path = join(this.#dir, id, 'json.log')
    const emit = (action: string): void => node.events.emit({ type: 'container', action, actorId: id } as EngineEvent)
    const container: TestContainer = {
      id,
      path,
      maxFiles,
      name: `${name}.1.${taskId}`,
      config: { Labels: { 'com.docker.swarm.task.id': taskId, 'com.docker.swarm.service.id': serviceId } },
      write(lines, timeMs = node.clock.now()) {
        const start = new Date(timeMs).toISOString().slice(0, -1)
        const entries = lines.map((line) => ({
          log: `${line}\n`,
          stream: 'stdout',
          time: `${start}${String(++lineCount).padStart(6, '0')}Z`,
        }))
        appendFileSync(path, entries.map((entry) => `${JSON.stringify(entry)}\n`).join(''))
      },
      remove() {
        rmSync(dirname(path), { recursive: true })
        node.containers.delete(id)
        emit('destroy')
      },
    }
    mkdirSync(dirname(path))
    container.write([])
    node.containers.set(id, container)
    emit('start')
    return container
  }

  search(
    request: Partial<LogSearchRequest>,
    signal: AbortSignal = new AbortController().signal,
  ): AsyncGenerator<LogSearchItemJson[]> {
    const target = { references: [], stack: request.references ? '' : '*', gatewayNodes: null, visibleStacks: ['*'] }
    const filter = { pattern: '', sinceMs: 0, untilMs: Number.POSITIVE_INFINITY, tail: null }
    return this.control.search({ ...target, ...filter, follow: false, withAttributes: false, ...request }, signal)
  }

  /** The texts of the matching lines, with "GAP" for each gap. */
  async lines(request: Partial<LogSearchRequest> = {}): Promise<string[]> {
    const lines: string[] = []
    for await (const items of this.search(request)) lines.push(...texts(items))
    return lines
  }

  /** Waits until so many running nodes have a line in a segment, and returns them. zstd stores a short block's text as it is. */
  holdersOf(line: string, count = 2): Promise<TestNode[]> {
    const has = (file: string): boolean => {
      try {
        return readFileSync(file).includes(`${line}\n`)
      } catch {
        return false // it was removed meanwhile
      }
    }
    return until(`${count} nodes have "${line}"`, () => {
      const holders = this.nodes.filter((node) => node.logs && node.files.some(has))
      return holders.length === count ? holders : null
    })
  }

  #connect(nodeId: string): Duplex {
    const [near, far] = duplexPair()
    near.on('error', () => {}).on('close', () => far.destroy())
    far.on('error', () => {}).on('close', () => near.destroy())
    this.nodes.find(({ id }) => id === nodeId)!.logs!.accept(far)
    return near
  }

  async setState({ id }: TestNode, state: NodeState): Promise<void> {
    await this.store.update((tx) => tx.update('node', { ...tx.get('node', id)!, status: NodeStatus.create({ state }) }))
  }
}

export const texts = (items: readonly LogSearchItemJson[]): string[] =>
  items.filter(({ Type }) => Type !== 'warning').map((item) => (item.Type === 'line' ? item.Text : 'GAP'))
