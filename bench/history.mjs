// npm run bench -- history [SERVICES]: disk, memory and read times of a week's history, with 100 nodes, 1,000 tasks and 100
// domains. Each task fails once an hour with a full log, and by default has a service of its own, which is the worst case.
import { randomBytes } from 'node:crypto'
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { LogLine, Node, Service, ServiceSpec, Task, TaskState, TaskStatus } from '#proto'
import { nullLogger, STACK_LABEL, systemClock } from '../build/src/common/index.js'
import { SampleStore, SegmentStore } from '../build/src/manager/history/index.js'
import { Timeline } from '../build/src/manager/timeline/timeline.js'
import { Sums } from '../build/src/manager/usage/series.js'
import { nodeDisk } from '../build/src/raft/index.js'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc')
const MINUTE = 60_000
const WEEK = 7 * 24 * 60 * MINUTE
const many = (length, make) => Array.from({ length }, (_, i) => make(String(i).padStart(25, 'x'), i))
const nodes = many(100, (id) => Node.create({ id }))
const services = many(Number(process.argv[2] ?? 1000), (id, i) =>
  Service.create({
    id,
    spec: ServiceSpec.create({
      annotations: { name: `app${i % 50}_web${i}`, labels: { [STACK_LABEL]: `app${i % 50}` } },
    }),
  }),
)
const tasks = many(1000, (id, i) => {
  const { id: serviceId, spec } = services[i % services.length]
  return Task.create({ id, serviceId, serviceAnnotations: spec.annotations, nodeId: nodes[i % 100].id })
})
const lines = many(50, () => LogLine.create({ stream: 1, data: Buffer.alloc(80, 'x') }))
const status = TaskStatus.create({ state: TaskState.TASK_FAILED, err: 'task: non-zero exit (1)' })
const servicesById = new Map(services.map((service) => [service.id, service]))
const view = { get: (kind, id) => (kind === 'service' ? servicesById.get(id) : null), list: () => [] }

const endMs = Date.now()
let nowMs = endMs - WEEK
let commit
const clock = { ...systemClock, now: () => nowMs, monotonic: () => nowMs, sleep: async () => {} }
const dir = mkdtempSync(join(tmpdir(), 'shoal-history-'))
const key = randomBytes(32)

function open() {
  const history = new SegmentStore({ disk: nodeDisk(), dir, key: () => key, clock, logger: nullLogger })
  const onCommit = (listener) => {
    commit = listener
    return () => {}
  }
  const modules = { history, clock, logger: nullLogger, selfId: () => 'm1', link: { leading: true } }
  const timeline = new Timeline({ ...modules, store: { view: () => view, onCommit }, tailOf: () => [{ lines }] })
  return { history, timeline, samples: new SampleStore(history, clock) }
}

function memoryBytes() {
  gc()
  gc()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}

const megabytes = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`

async function time(what, work) {
  const [startMs, cpu] = [performance.now(), process.cpuUsage()]
  await work()
  const { user, system } = process.cpuUsage(cpu)
  console.log(
    `${what}: ${Math.round(performance.now() - startMs)} ms (${Math.round((user + system) / 1000)} ms of CPU)`,
  )
}

const sums = new Sums()
for (const { id } of services) sums.add('service', id, { cpus: 1 })
for (const { id } of nodes) sums.add('node', id, { cpus: 1, diskUsedPercent: 50 })
for (const { id } of nodes) sums.add('domain', id, { requestsPerSecond: 1 })

try {
  const before = memoryBytes()
  const { history, timeline, samples } = open()
  timeline.startRecording()
  // A segment has room for all samples of its period, so one in each gives the files their full size.
  for (let version = 1; nowMs < endMs; nowMs += (endMs - nowMs > 180 * MINUTE ? 20 : 5) * MINUTE) {
    await samples.append(sums)
    if ((endMs - nowMs) % (60 * MINUTE) !== 0) continue
    commit({
      version: version++,
      events: tasks.map((old) => ({ action: 'update', kind: 'task', old, object: { ...old, status } })),
    })
    await timeline.list({ limit: 1 })
    await history.maintain()
  }
  const bytesByTable = { all: 0 }
  for (const name of readdirSync(dir))
    for (const table of ['all', name.split('-')[0]])
      bytesByTable[table] = (bytesByTable[table] ?? 0) + statSync(join(dir, name)).blocks * 512
  for (const [table, bytes] of Object.entries(bytesByTable)) console.log(`disk, ${table}: ${megabytes(bytes)}`)
  await time('the first sample of five minutes', () => samples.append(sums))
  nowMs += 15_000
  await time('another sample', () => samples.append(sums))
  await time('the newest 1,000 entries', async () => JSON.stringify(await timeline.list({ limit: 1000 })))
  await time("one service's week", () => timeline.list({ limit: 1000, services: [services[7].id] }))
  await time("one service's kept logs", () => timeline.keptLogs([services[7].id], 0))
  await time("one service's chart of a week", () => samples.read(`service/${services[7].id}`, nowMs - WEEK))
  console.log(`memory, after garbage collection: ${megabytes(memoryBytes() - before)}`)
  await timeline.stop()
  await time('the newest 1,000 entries after a restart', () => open().timeline.list({ limit: 1000 }))
} finally {
  rmSync(dir, { recursive: true })
}
