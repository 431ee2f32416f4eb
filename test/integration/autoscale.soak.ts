// npm run soak -- autoscale: a busy service scales up, and scales down five minutes after its load has ended.
import { equal, ok as holds } from 'node:assert/strict'
import { ComposeFolder } from './compose-kit.js'
import { clock, type LabHost, lab, running, swarm, webImage } from './support.js'

const say = (line: string): void => console.log(`${new Date(clock.now()).toISOString().slice(11, 19)} ${line}`)
const l = await lab('sasc', '10.93.126', 1, 1)
const [m1] = l.plan.hosts as [LabHost]
const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent' })
try {
  await swarm(l)
  const image = await webImage(l, m1)
  await folder.shoal(
    ...['service', 'create', '--quiet', '--name', 'web', '--autoscale', 'min=1,max=3,cpu=60'],
    ...['--reserve-cpu', '0.01', '--limit-cpu', '0.05', '--stop-signal', 'SIGKILL'],
    ...['--mount', `type=bind,src=${folder.path},dst=/control,readonly`],
    ...[image, 'sh', '-c', 'while [ ! -e /control/idle ]; do :; done; sleep 100000'],
  )
  await running(m1, 'web', 3, 180)
  folder.write('idle', '')
  const idleMs = clock.monotonic()
  say('3 tasks run; the load has ended')
  const replicas = (): Promise<string> => folder.shoal('service', 'ls', '--format', '{{.Replicas}}')
  await clock.sleep(270_000)
  equal(await replicas(), '3/3')
  await running(m1, 'web', 1, 240)
  const seconds = Math.round((clock.monotonic() - idleMs) / 1000)
  say(`1 task runs, ${seconds} s after the load has ended`)
  console.log(await folder.shoal('service', 'explain', 'web'))
  holds(seconds >= 295, `it scaled down after ${seconds} s`)
} finally {
  await l.down()
  folder.remove()
}
