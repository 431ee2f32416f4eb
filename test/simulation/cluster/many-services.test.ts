// No manager reads all services or tasks for a change of one service.
import test from 'ava'
import { EndpointSpec, NetworkSpec, PortConfig, ServiceMode } from '#proto'
import { StatusMonitor } from '../../../src/manager/problems/monitor.js'
import { ServiceCache } from '../../../src/manager/problems/service-cache.js'
import { State } from '../../../src/manager/store/state.js'
import { annotations, create, createService, removeService, type ServiceOptions, updateService } from './commands.js'
import { runScript, ScriptedCluster } from './scripted-cluster.js'

const IDLE_SERVICES = 60
const CHANGES = 40

const options = (n: number, replicas: number): ServiceOptions => ({
  replicas,
  networks: ['net'],
  spec: { endpoint: EndpointSpec.create({ ports: [PortConfig.create({ targetPort: 80, publishedPort: 8000 + n })] }) },
})

/** The store's methods whose results can have all services or tasks. */
const LOOKUPS = ['list', 'iterate', 'iterateServicesOfStack', 'servicesUsingNetwork', 'tasksUsingNetwork'] as const

/**
 * Counts the services and tasks that all managers get from these methods during `work`. The status monitor is left out:
 * it evaluates many commits together, and limits its own share of the CPU.
 */
async function countReads(work: () => Promise<void>): Promise<number> {
  let count = 0
  using restore = new DisposableStack()
  const uncounted = <T>(run: () => T): T => {
    const before = count
    const result = run()
    count = before
    return result
  }
  const [{ current }, { refresh }] = [StatusMonitor.prototype, ServiceCache.prototype]
  restore.defer(() => {
    StatusMonitor.prototype.current = current
    ServiceCache.prototype.refresh = refresh
  })
  StatusMonitor.prototype.current = function () {
    return uncounted(() => current.call(this))
  }
  ServiceCache.prototype.refresh = function* (...args) {
    const steps = refresh.apply(this, args)
    while (!uncounted(() => steps.next()).done) yield
  }
  for (const name of LOOKUPS) {
    const original = State.prototype[name] as (key: string) => readonly unknown[] | IteratorObject<unknown>
    restore.defer(() => void Reflect.set(State.prototype, name, original))
    Reflect.set(State.prototype, name, function (this: State, key: string): unknown {
      const found = original.call(this, key)
      const isOtherTable = (name === 'list' || name === 'iterate') && key !== 'service' && key !== 'task'
      if (isOtherTable) return found
      if ('next' in found)
        return found.map((object) => {
          count++
          return object
        })
      count += found.length
      return found
    })
  }
  await work()
  return count
}

test.serial('creating, scaling, updating and removing a service reads no other services', (t) =>
  runScript({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    const cluster = new ScriptedCluster(sim)
    await create(sim, { network: NetworkSpec.create({ annotations: annotations('net') }) })
    for (let n = 0; n < IDLE_SERVICES; n++) await createService(sim, `app_idle${n}`, options(100 + n, 0))
    const mode = ServiceMode.create({ replicated: { replicas: 2 } })
    const changes: Record<string, (name: string, n: number) => Promise<unknown>> = {
      create: (name, n) => createService(sim, name, options(n, 1)),
      scale: (name) => updateService(sim, name, (spec) => ({ ...spec, mode })),
      'update without a change': (name) => updateService(sim, name, (spec) => spec),
      remove: (name) => removeService(sim, name),
    }
    for (const [what, change] of Object.entries(changes)) {
      await cluster.settle()
      const reads = await countReads(async () => {
        for (let n = 0; n < CHANGES; n++) {
          await change(`app_s${n}`, n)
          await sim.clock.sleep(20)
        }
        await sim.clock.sleep(1000)
      })
      // Timers and the stack's revision cause a few passes. One for each change would read at least CHANGES * IDLE_SERVICES.
      t.true(reads > 0 && reads < 0.75 * CHANGES * IDLE_SERVICES, `${what}: ${reads} objects`)
    }
  }),
)
