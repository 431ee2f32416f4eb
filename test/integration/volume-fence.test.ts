// The fence of a real task. Failovers take over a minute each: `npm run soak -- volume-failover` has them.
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { daemonLogs, succeeds } from './backup-kit.js'
import { type LabHost, lab, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

test.before(requireBtrfs)

test('an armed home that loses its standby and the manager is silent until it is unfenced', async (t) => {
  t.timeout(900_000)
  const l = await lab('ivfenc', '10.103.55', 1, 2)
  t.teardown(async () => {
    if (!t.passed) t.log(daemonLogs(l).slice(-6000))
    await l.down()
  })
  const [m1, ...workers] = l.plan.hosts as [LabHost, LabHost, LabHost]
  const run = (host: LabHost, line: string): Promise<string> => succeeds(host, line.split(' '))
  await swarm(l)
  const image = await webImage(l, m1)
  const labels = ['size=256M', 'standby=10s', 'failover.max-loss=2m'].map((label) => `volume-label=shoal.${label}`)
  await run(
    m1,
    `service create -d --name db --constraint node.role==worker --mount src=data,dst=/data,${labels} ${image} sleep 1d`,
  )
  const armed = () =>
    until('the volume is armed', 300, async () =>
      /data +(w\d) .*, armed/.exec((await shoal(m1, 'volume', 'ls', '--cluster')).stdout),
    )
  const home = l.host((await armed())[1]!)
  const task = await until('the task runs', 120, async () => (await run(home, 'ps -q')).trim())
  // A datagram that the fence drops fails with EPERM.
  const probe = ['busybox', 'timeout', '20', 'busybox', 'nslookup', '-timeout=1', 'db.invalid', home.address]
  const isFenced = async (...command: string[]): Promise<boolean> => {
    const { stdout, stderr } = await shoal(home, ...command, ...probe)
    return /not permitted/.test(stdout + stderr)
  }
  await until('the task sends', 120, async () => !(await isFenced('exec', task)))
  t.regex(await run(home, `inspect -f {{.HostConfig.CapDrop}} ${task}`), /NET_RAW/)
  t.regex((await shoal(home, 'exec', '--privileged', task, 'true')).stderr, /could bypass its fence/)

  // On a busy machine, it may have been disarmed for a moment. Without a manager, a fence is not removed.
  await until('a container that cannot be fenced is refused', 400, async () => {
    await l.kill(m1)
    const { stderr } = await shoal(home, 'run', '--rm', '--network', 'host', '-v', 'data:/data', image, 'true')
    if (/cannot be fenced, since it uses the host's network/.test(stderr)) return true
    await l.start(m1)
    await armed()
    return false
  })
  await l.kill(workers.find((host) => host.name !== home.name)!)
  await until('the task is fenced', 120, () => isFenced('exec', task))
  t.true(await isFenced('run', '--rm', '-v', 'data:/data', image))
  await run(home, 'volume unfence --force data')
  t.false(await isFenced('exec', task))
})
