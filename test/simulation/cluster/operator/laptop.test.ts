import test from 'ava'
import { execute, simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { Checkout } from './checkout.js'

function shop(sim: Simulation): Checkout {
  sim.registry.publish('app:1', { behaviour: { startMs: 20_000 } })
  const services = { web: { build: '.', volumes: ['./data:/data', './conf:/conf:ro'] } }
  const files = { Dockerfile: 'FROM app:1\nCOPY conf /defaults', 'data/rows': '1', 'conf/a': '1' }
  return new Checkout(sim, 'shop', { ...files, 'compose.yaml': JSON.stringify({ services }) })
}

test.serial('a seed gives the same commits and the same output again', async (t) => {
  const run = async (seed: number) => {
    let output = ''
    const { digest, violations } = await execute({ seed }, async (sim) => {
      const project = shop(sim)
      const [deployed, listed] = await Promise.all([
        project.succeed('deploy'),
        project.succeed('node ls', { host: 'm2' }),
      ])
      output = deployed + listed
      for (const line of ['deploy --replace ./data', 'service inspect shop_web', 'stack history shop', 'stack rm shop'])
        output += await project.succeed(line)
    })
    t.deepEqual(violations, [])
    return { digest, output }
  }
  const first = await run(7)
  t.deepEqual(await run(7), first)
  t.not((await run(8)).digest, first.digest)
})

test.serial('SIGINT ends a command, or runs its handler', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const project = shop(sim)
    const events = project.start('events')
    await sim.clock.sleep(1000)
    events.interrupt()
    t.like(await events.ended, { status: 130, stderr: '' })

    const deploy = project.start('deploy --cancel-on-interrupt')
    await sim.until('the task starts', () => sim.containers().length > 0)
    deploy.interrupt()
    const { status, stderr } = await deploy.ended
    t.is(status, 130)
    t.regex(stderr, /Cancelled the deploy of stack shop/)
  }),
)

test.serial('a command that is killed sends nothing more', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const requests: string[] = []
    const deploy = shop(sim).start('deploy', {
      onRequest(request) {
        requests.push(request)
        if (/^POST .*\/deployments$/.test(request)) deploy.kill()
      },
    })
    t.like(await deploy.ended, { status: 137 })
    await sim.clock.sleep(60_000)
    t.is(requests.at(-1), 'POST /shoal/stacks/shop/deployments')
    t.deepEqual(sim.view().list('service'), [])
  }),
)

test.serial('a daemon that is down refuses a connection, and a lost host lets it time out', (t) =>
  simulate({}, async (sim) => {
    const project = shop(sim)
    void sim.host('m3')!.killDaemon(10_000)
    t.regex((await project.run('node ls', { host: 'm3' })).stderr, /^Cannot connect to the Shoal daemon/)
    await sim.clock.sleep(20_000)

    const events = project.start('events', { host: 'm2' })
    await sim.clock.sleep(1000)
    void sim.host('m2')!.powerOff(120_000)
    t.regex((await events.ended).stderr, /lost the connection/)
    t.regex((await project.run('node ls', { host: 'm2' })).stderr, /ETIMEDOUT/)
    t.regex(await project.succeed('node ls'), /m2 +Down/)
  }),
)

test.serial('a call that the engine lacks fails the run by its name', async (t) => {
  const run = simulate({ hosts: ['m1'] }, async (sim) => void (await shop(sim).run('push app:1')))
  await t.throwsAsync(run, { message: 'not-simulated: images.push is not simulated' })
})
