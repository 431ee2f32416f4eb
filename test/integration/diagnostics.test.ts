// The causes of failures, as the stock client and shoal show them on a manager when the tasks are on a worker.
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import test from 'ava'
import { netnsPath } from '../../src/lab/kernel.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { DOCKER, type LabHost, lab, ok, running, swarm, tasks, until, webImage } from './support.js'
import { shoal } from './updates.js'

test.serial('diagnostics name a crash loop, an OOM kill, a failed health check and a VXLAN id in use', async (t) => {
  t.timeout(400_000)
  const l = await lab('idiag', '10.92.106', 1, 1)
  t.teardown(() => l.down())
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  await swarm(l)
  const image = await webImage(l, m1)
  const create = (name: string, flags: string[], script: string): Promise<string> => {
    const common = ['--constraint', 'node.role==worker', '--stop-signal', 'KILL', '--entrypoint', 'sh']
    return ok(m1, 'service', 'create', '-d', '--name', name, ...common, ...flags, image, '-c', script)
  }
  const errorOf = (name: string): Promise<string> =>
    until(`a task of ${name} fails`, 120, async () => (await tasks(m1, name)).find((x) => x.Status.Err)?.Status.Err)
  const once = ['--restart-condition', 'none']

  const device = { name: 'taken', kind: 'vxlan', vni: 4777, port: 4789 } as const
  await loadNetNative().netLink(netnsPath(w1.netns), [{ op: 'linkAdd', ...device }])
  await ok(m1, 'network', 'create', '-d', 'overlay', '-o', 'com.docker.network.driver.overlay.vxlanid_list=4777', 'net')
  await create('talk', [], 'echo ready; exec sleep 900')
  await create('hog', [...once, '--limit-memory', '16m'], 'exec dd if=/dev/zero of=/dev/null bs=2000M count=1')
  await create('sick', [...once, '--health-cmd', 'echo no database; exit 1', '--health-interval', '200ms'], 'sleep 900')
  await create('loop', ['--restart-delay', '1s', '--restart-max-attempts', '2'], 'printf "bad \\033[2J\\n"; exit 3')

  await running(m1, 'talk', 1, 120)
  t.is((await shoal(m1, 'exec', 'talk', 'echo', 'inside')).stdout, 'inside\n')
  t.is((await shoal(m1, '__complete', '--', 'exec', 'ta')).stdout, 'talk.1\ttask\n')
  const follower = spawn(DOCKER, ['service', 'logs', '--follow', '--raw', 'talk'], {
    env: { ...process.env, DOCKER_HOST: `unix://${m1.socket}` },
  })
  t.teardown(() => void follower.kill('SIGKILL'))
  let followed = ''
  follower.stdout.on('data', (b) => {
    followed += b
  })
  await until('the first task is followed', 60, async () => followed === 'ready\n')
  await ok(m1, 'service', 'scale', '-d', 'talk=3')
  await until('the later tasks are followed', 120, async () => followed === 'ready\n'.repeat(3))
  t.regex((await shoal(m1, 'service', 'logs', 'talk')).stdout, /^(talk\.\d\.\w+@w1 +\| ready\n){3}$/)

  t.is(await errorOf('hog'), 'task: non-zero exit (137): killed by its memory limit of 16 MiB (OOMKilled)')
  t.is(await errorOf('sick'), 'dockerexec: unhealthy container: health check exited with 1: no database')
  // The log is left out if the node takes long to send it.
  const shows = (pattern: RegExp, ...args: string[]): Promise<boolean> =>
    until(`${args.join(' ')} shows ${pattern}`, 120, async () => {
      const { stdout } = await shoal(m1, ...args)
      if (!pattern.test(stdout)) throw new Error(stdout)
      return true
    })
  await shows(
    /service loop: .* on w1: .*exit \(3\); .*the limit of 2 restart attempts is reached\n {4}\| bad \\x1b\[2J\n/,
    'status',
  )
  await shows(/\n {4}\| bad \\x1b\[2J\n/, 'service', 'explain', 'loop')
  await ok(
    m1,
    'service',
    'update',
    '-d',
    '--restart-max-attempts',
    '0',
    '--update-failure-action',
    'continue',
    '--force',
    'loop',
  )
  await shows(/service loop: .*crash loop: exited \d times in the last .*, last on w1: .*exit \(3\)/, 'status')
  await ok(m1, 'service', 'rm', 'loop')

  await create('cut', [...once, '--network', 'net'], 'sleep 900')
  t.regex(await errorOf('cut'), /cannot set up overlay network net/)
  await shows(/^w1, network net: cannot be set up: VXLAN id 4777 is in use by device taken; /m, 'network', 'doctor')

  t.regex((await shoal(m1, 'servcie', 'ls')).stderr, /Did you mean 'shoal service'\?/)
  t.regex((await shoal(m1, 'service', 'explian')).stderr, /Did you mean 'shoal service explain'\?/)
  t.notRegex(readFileSync(m1.log, 'utf8'), /level=info.*(became leader|unstable log)/)
})
