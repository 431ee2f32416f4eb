// What operators have beyond Swarm, by the shoal command, beside stock docker: secrets that change, schedules, containers with all that
// `docker run` has, clean-up on all nodes, and a host that gets another address.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { docker, type LabHost, lab, ok, running, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

interface Inspected {
  HostConfig: { PidMode: string; ShmSize: number; Devices: { PathInContainer: string }[] }
}

/** Stand for two GPUs: every host has them. */
const GPUS = ['/dev/null', '/dev/zero']

test.serial('operators change secrets, run jobs by the clock, and look after all nodes at once', async (t) => {
  t.timeout(300_000)
  const helpers = mkdtempSync(join(tmpdir(), 'shoal-helpers-'))
  const helper = `#!/bin/sh\ncat >>${helpers}/asked\necho '{"Username":"me","Secret":"brief"}'\n`
  writeFileSync(join(helpers, 'docker-credential-lapse'), helper, { mode: 0o755 })
  process.env.PATH = `${helpers}:${process.env.PATH}`
  const resources = GPUS.flatMap((device) => ['--node-generic-resource', `gpu=${device}`])
  const l = await lab('iop', '10.92.51', 1, 1, resources)
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  const done = async (...args: string[]): Promise<string> => {
    const r = await shoal(m1, ...args)
    t.is(r.status, 0, `${args.join(' ')}: ${r.stderr}`)
    return r.stdout
  }
  try {
    await swarm(l)
    const image = await webImage(l, m1)

    await docker(m1, ['secret', 'create', 'key', '-'], { input: 'one' })
    const options = ['--secret', 'key', '--pid', 'host', '--shm-size', '32m', '--device', '/dev/null:/dev/nothing']
    const update = ['--update-monitor', '0s', '--stop-grace-period', '0s', '--constraint', 'node.role==manager']
    await done('service', 'create', '-d', '--name', 'web', ...options, ...update, image)
    const container = async (): Promise<string> =>
      (await running(m1, 'web', 1, 60))[0]!.Status.ContainerStatus!.ContainerID
    const first = await container()
    t.is(await ok(m1, 'exec', first, 'cat', '/run/secrets/key'), 'one')
    const changed = await docker(m1, ['secret', 'update', '-d', 'key', '-'], { docker: 'bin/shoal', input: 'two' })
    t.is(changed.stdout, 'secret key has version 2; services that use it: web\n', changed.stderr)
    const second = await until('another task runs', 60, async () => {
      const id = await container()
      return id === first ? null : id
    })
    t.is(await ok(m1, 'exec', second, 'cat', '/run/secrets/key'), 'two')
    t.is((await ok(m1, 'secret', 'ls', '-q')).split('\n').length, 1)

    // The second one at once, while managers write how far the first one is.
    const port = ['--update-order', 'start-first', '--publish-add', 'mode=host,published=8099,target=80']
    const published = await shoal(m1, 'service', 'update', '-d', ...port, 'web')
    t.regex(published.stderr, /with host-mode ports the update order is stop-first/)
    await ok(m1, 'service', 'update', '-q', '--env-add', 'A=1', 'web')
    const [{ HostConfig: kept }] = JSON.parse(await ok(m1, 'inspect', await container())) as [Inspected]
    t.like(kept, { PidMode: 'host', ShmSize: 32 << 20 })
    t.is(kept.Devices[0]?.PathInContainer, '/dev/nothing', 'stock docker leaves what it does not know')

    const third = await container()
    t.is(await done('service', 'restart', 'web.1'), 'web.1\nweb.1 runs\n')
    t.not(await container(), third)
    t.is(await done('service', 'stop', 'web.1'), 'web.1\n')
    const wanted = ['service', 'ps', '-q', '-f', 'desired-state=running', 'web']
    await until('it has stopped', 60, async () => (await ok(m1, ...wanted)) === '')
    t.is(await done('service', 'start', 'web.1'), 'web.1\nweb.1 runs\n')

    // Without a digest the worker asks the registry, as whom the managers' helper says.
    await done('swarm', 'login', '--helper', 'lapse', l.plan.registry)
    const two = ['--replicas', '2', '--gpus', '1', '--constraint', 'node.role==worker', '--no-resolve-image']
    await done('service', 'create', '-d', '--name', 'train', '-p', 'mode=host,target=80', ...two, image)
    const trainers = (await running(m1, 'train', 2, 60)).map((x) => x.Status.ContainerStatus!.ContainerID)
    const devices = ['inspect', '-f', '{{range .HostConfig.Devices}}{{.PathOnHost}}{{end}}', ...trainers]
    t.deepEqual((await ok(w1, ...devices)).split('\n').sort(), GPUS, 'each has one of its own')
    const ports = await ok(m1, 'service', 'ps', '--format', '{{.Ports}}', 'train')
    t.regex(ports, /^\*:\d+->80\/tcp\n\*:\d+->80\/tcp$/, 'a port is found for each')
    t.true(readFileSync(join(helpers, 'asked'), 'utf8').startsWith(l.plan.registry))

    const job = ['--mode', 'replicated-job', '--schedule', '0 3 29 2 *', '--schedule-zone', 'Europe/Berlin']
    t.regex(
      await done('service', 'create', '--name', 'job', ...job, image, 'true'),
      /runs next at \d{4}-02-29 03:00:00 Europe/,
    )
    t.is(await ok(m1, 'service', 'ps', '-q', 'job'), '')
    await done('service', 'restart', '-d', 'job')
    await until('the run is complete', 60, async () =>
      /manual .* complete\n/.test(await done('service', 'runs', 'job')),
    )

    const pruned = await done('system', 'prune', '--all-nodes', '--force')
    for (const h of [m1, w1]) t.regex(pruned, new RegExp(`^${h.name}: `, 'm'))

    const before = await container()
    const address = m1.address.replace(/\d+$/, '99')
    await l.inNetns(m1.netns, ['ip', 'addr', 'add', `${address}/24`, 'dev', 'eth0'])
    await done('node', 'update', '--advertise-addr', address, 'self')
    await until('the managers know the new address', 60, async () => {
      const addr = await ok(m1, 'node', 'inspect', '-f', '{{.ManagerStatus.Addr}}', 'self')
      return addr === `${address}:2377` && !/Down|Unknown/.test(await ok(m1, 'node', 'ls'))
    })
    t.is(await container(), before, 'its tasks run on')
  } finally {
    await l.down()
    rmSync(helpers, { recursive: true })
  }
})
