// A start of the daemon answers, or says why not: whatever the last one was killed in.
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { testSeed } from '../support/seed.js'
import { killAmongStarts, summary } from './starts.js'
import { docker, handlesSignal, type Lab, type LabHost, lab, ok, until, webImage } from './support.js'

let l: Lab
let h: LabHost
let image: string

test.before(async () => {
  l = await lab('isr', '10.92.40', 1, 0)
  h = l.plan.hosts[0] as LabHost
  image = await webImage(l, h)
})
test.after.always(() => l?.down())

test.serial(
  'a daemon killed in the middle of `docker run` starts again, and takes the unfinished start away',
  async (t) => {
    const config = join(dirname(h.socket), 'daemon.json')
    const runtime = join(l.plan.dir, 'slow-runtime')
    writeFileSync(runtime, '#!/bin/sh\nexec sleep 1000\n', { mode: 0o755 })
    writeFileSync(config, JSON.stringify({ runtimes: { slow: { path: runtime } } }))
    await l.killDaemon(h)
    await l.startDaemon(h)
    const runs = join(h.execRoot, 'containers')
    const running = docker(h, ['run', '--name', 'half', '--runtime', 'slow', image, 'true'])
    await until('its shim is at work', 60, async () =>
      readdirSync(runs).some((id) => existsSync(join(runs, id, 'shim.sock'))),
    )
    await l.killDaemon(h)
    t.not((await running).status, 0)
    await l.startDaemon(h)
    t.deepEqual(readdirSync(runs), [])
    t.is(await ok(h, 'ps', '-a', '--format', '{{.Names}} {{.State}}'), 'half created')
    await ok(h, 'rm', 'half')
  },
)

const stateOf = (name: string): Promise<string> =>
  ok(h, 'inspect', '-f', '{{.State.Status}} {{.RestartCount}}{{.State.Error}}', name)

test.serial(
  'after the machine was down, containers that need others start after them, or as soon as those run',
  async (t) => {
    t.timeout(240_000)
    const run = (name: string, ...flags: string[]): Promise<string> =>
      ok(h, 'run', '-d', '--name', name, '--restart', 'always', ...flags, image, 'sleep', '1000')
    const joined = ['network', 'ipc', 'pid'].map((kind) => [kind, `--${kind}=container:base`] as const)
    await run('base', '--ipc', 'shareable', '-v', '/data')
    for (const [name, flag] of joined) await run(name, flag)
    await run('linked', '--link', 'base:db')
    await run('volumes', '--volumes-from', 'base')
    const names = ['base', 'network', 'ipc', 'pid', 'linked', 'volumes']
    for (let i = 0; i < 3; i++) {
      await l.kill(h)
      await l.start(h)
      for (const name of names) t.is(await stateOf(name), 'running 0', `${name} after reboot ${i + 1}`)
    }

    // What they need is missing: they go on trying.
    await ok(h, 'update', '--restart', 'unless-stopped', 'base')
    await ok(h, 'stop', '-t', '0', 'base')
    await l.kill(h)
    await l.start(h)
    t.is(await stateOf('base'), 'exited 0')
    for (const name of ['network', 'ipc', 'pid', 'linked']) t.regex(await stateOf(name), /^restarting \d/)
    t.is(await stateOf('volumes'), 'running 0', 'volumes are there without it')
    await ok(h, 'start', 'base')
    for (const name of names)
      await until(`${name} runs`, 60, async () => {
        const state = await stateOf(name)
        // The one in its process namespace was killed with it, and may have been restarted before the machine went down.
        if (!/^running \d$/.test(state)) throw new Error(state)
        return true
      })
    await ok(h, 'rm', '-f', ...names)
  },
)

test.serial(
  'a daemon that ended a container with a failure starts it again by on-failure, as often as it takes',
  async (t) => {
    const run = (name: string, policy: string, script: string): Promise<string> =>
      ok(h, 'run', '-d', '--name', name, '--restart', policy, image, 'sh', '-c', script)
    await run('killed', 'on-failure:2', 'trap "exit 9" TERM; while :; do sleep 0.1; done')
    await run('content', 'on-failure', 'trap "exit 0" TERM; while :; do sleep 0.1; done')
    await handlesSignal(h, 'content', 'SIGTERM')
    for (let i = 0; i < 3; i++) {
      process.kill(l.daemonPid(h), 'SIGTERM')
      await until('the daemon ends', 60, async () => !l.isUp(h))
      await l.startDaemon(h)
      t.is(await stateOf('killed'), 'running 0', `start ${i + 1}`)
      t.is(await stateOf('content'), 'exited 0')
    }
    await ok(h, 'rm', '-f', 'killed', 'content')
  },
)

test.serial('a container that was to be restarted when the daemon was killed is started by the next one', async (t) => {
  const script = 'trap "echo ending; until [ -e /go ]; do sleep 0.1; done; exit 0" TERM; while :; do sleep 0.1; done'
  await ok(h, 'run', '-d', '--rm', '--name', 'again', image, 'sh', '-c', script)
  const before = await ok(h, 'inspect', '-f', '{{.State.Pid}}', 'again')
  await handlesSignal(h, 'again', 'SIGTERM')
  const restarting = docker(h, ['restart', '-t', '120', 'again'])
  await until('it receives its stop signal', 60, async () => (await ok(h, 'logs', 'again')) === 'ending')
  await l.killDaemon(h)
  t.not((await restarting).status, 0)
  writeFileSync(`/proc/${before}/root/go`, '')
  await until('it has ended', 60, async () => !existsSync(`/proc/${before}`))
  await l.startDaemon(h)
  await until('it runs again', 60, async () => (await stateOf('again')).startsWith('running'))
  t.not(await ok(h, 'inspect', '-f', '{{.State.Pid}}', 'again'), before)
  await ok(h, 'rm', '-f', 'again')
})

test.serial(
  'killed in the middle of commands and of its own start, the daemon answers within 10 s and ends nobody',
  async (t) => {
    t.timeout(240_000)
    const seed = testSeed()
    const tally = await killAmongStarts(l, h, { kills: 6, seed, log: (x) => t.log(x) })
    t.log(summary(tally))
    t.is(tally.kills, 6)
  },
)
