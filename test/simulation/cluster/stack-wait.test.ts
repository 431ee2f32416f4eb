// How a command follows a deployment: the daemon answers each request when the cluster has changed.
import test from 'ava'
import { DeploymentState } from '#proto'
import { Checkout } from './operator/checkout.js'
import { publishImages } from './projects/containers.js'
import { composeFile } from './projects/project.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'

/** Deploys a service, and prepares an update of it that is monitored for a minute. */
async function prepareUpdate(sim: Simulation): Promise<Checkout> {
  publishImages(sim)
  const more = { deploy: { update_config: { monitor: '60s' } } }
  const project = new Checkout(sim, 'shop', {
    'compose.yaml': composeFile({ name: 'shop', services: { web: { env: true, more } } }),
    '.env': 'VERSION=1',
  })
  await project.succeed('deploy')
  project.write({ '.env': 'VERSION=2' })
  return project
}

for (const role of ['the leader', 'a follower'])
  test.serial(`through ${role}, a deploy asks about once a second while it waits, and ends with its deployment`, (t) =>
    simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
      const project = await prepareUpdate(sim)
      const host = sim.hosts.find((h) => (h === sim.leader()) === (role === 'the leader'))!
      const { stacks } = host.daemon!.manager!.features
      const read = stacks.deployment.bind(stacks)
      let reads = 0
      stacks.deployment = (...args) => {
        reads++
        return read(...args)
      }
      let succeededMs = 0
      sim.onCommit(({ events }) => {
        for (const { kind, object } of events)
          if (kind === 'deployment' && object.isCurrent && object.state === DeploymentState.DEPLOYMENT_SUCCEEDED)
            succeededMs ||= sim.clock.now()
      })

      const startMs = sim.clock.now()
      await project.succeed('deploy', { host: host.name })
      t.true(succeededMs - startMs > 60_000, `it took ${succeededMs - startMs} ms`)
      t.true(reads > 50 && reads < 100, `${reads} requests`)
      t.true(sim.clock.now() - succeededMs < 200, `it ended ${sim.clock.now() - succeededMs} ms late`)
    }),
  )

test.serial('stack wait waits for a service that is restarting, and warns of one that cannot start', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    publishImages(sim)
    let starts = 0
    sim.programs.push(() => (starts++ === 0 ? { runMs: 40_000, exitCode: 5 } : undefined))
    const deploy = { restart_policy: { delay: '10s' }, placement: { constraints: ['node.hostname==w1'] } }
    const services = { web: { more: { deploy } } }
    const project = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
    await project.succeed('deploy')
    await sim.until('the task has exited', () => sim.containers('shop_web').length === 0)
    await sim.clock.sleep(1000)
    await project.succeed('stack wait shop')
    t.is(sim.containers('shop_web').length, 1)

    await project.succeed('node update --availability drain w1')
    await sim.clock.sleep(30_000)
    t.regex(await project.succeed('stack wait shop'), /shop_web was deployed, but none of its tasks is running now: \w/)
  }),
)

test.serial('--wait-timeout ends the wait on time, and a negative one at once', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const project = await prepareUpdate(sim)
    await project.succeed('deploy --detach')
    await sim.clock.sleep(15_000)
    for (const seconds of [-1, 1, 2, 5]) {
      const startMs = sim.clock.now()
      const { status, stderr } = await project.run(`stack wait --wait-timeout=${seconds} shop`)
      t.is(status, 1)
      t.regex(stderr, /timeout: stack shop is still being deployed/)
      const lateMs = sim.clock.now() - startMs - Math.max(0, seconds * 1000)
      t.true(lateMs >= 0 && lateMs < 250, `${lateMs} ms after ${seconds} s`)
    }
  }),
)
