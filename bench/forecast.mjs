// Forecasts the failure of each node, on a store in one process. It does not include the lookup of images.
// Arguments: nodes, tasks, services, and the percentage of the nodes' memory that is reserved.
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { ImageAnswer, ResourceRequirements, Resources } from '../build/proto/shoal.js'
import { systemClock as clock, runInSlices } from '../build/src/common/index.js'
import { readBaseline } from '../build/src/manager/forecast/baseline.js'
import { forecastFailures } from '../build/src/manager/forecast/forecast.js'
import { createStore } from '../build/src/manager/store/index.js'
import { cluster, GIB, home, mount, reports, service, task } from '../build/test/manager/support/state.js'

const [nodes, tasks, services, percent] = [100, 1000, 200, 60].map((n, i) => Number(process.argv[i + 2] ?? n))
const memory = (gib) => Resources.create({ memoryBytes: Math.round(gib * GIB) })
const tx = createStore({ clock }).dryRun()
cluster()(tx)
for (let i = 0; i < nodes; i++) reports(`w${i}`, { resources: memory((100 * tasks) / nodes / percent) })(tx)
const replicas = Math.ceil(tasks / services)
for (let i = 0; i < services; i++) {
  const name = `stack${i >> 2}_service${i}`
  const mounts = i % 20 === 19 ? [mount(`${name}-{{.Task.Slot}}`)] : []
  service(name, mounts, { replicas, task: { resources: ResourceRequirements.create({ reservations: memory(1) }) } })(tx)
  for (let slot = 1; slot <= replicas; slot++) {
    const nodeId = `w${(i * replicas + slot) % nodes}`
    if (mounts.length > 0) home(`${name}-${slot}`, nodeId)(tx)
    task(`${name}.${slot}`, nodeId)(tx)
  }
}
const images = new Map([['app:1', [{ nodeId: 'w0', answer: ImageAnswer.create({ isPublished: true }) }]]])

/** The most CPU time that the process has used between two iterations of the event loop, in ms. */
let [blockMs, last] = [0, process.cpuUsage()]
const cpuMs = (since) => Object.values(process.cpuUsage(since)).reduce((a, b) => a + b) / 1000
const timer = setInterval(() => {
  blockMs = Math.max(blockMs, cpuMs(last))
  last = process.cpuUsage()
})
for (const run of ['first', 'second']) {
  const delay = monitorEventLoopDelay({ resolution: 1 })
  delay.enable()
  await sleep(10)
  blockMs = 0
  const [beganMs, cpu] = [performance.now(), process.cpuUsage()]
  const baseline = await runInSlices(readBaseline(tx, tx.now), { clock })
  const { length } = JSON.stringify(await runInSlices(forecastFailures(baseline, images), { clock }))
  const took = `${Math.round(performance.now() - beganMs)} ms, ${Math.round(cpuMs(cpu))} ms of CPU time`
  await sleep(10)
  delay.disable()
  console.log(
    `${run} run: ${took}; longest block ${Math.round(delay.max / 1e6)} ms, ${Math.round(blockMs)} ms of CPU time; ${length} bytes`,
  )
}
clearInterval(timer)
