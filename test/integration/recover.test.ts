import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test from 'ava'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { docker, type LabHost, lab, nodes, ok, type Result, running, swarm, until, webImage } from './support.js'

const SHOAL = join(dirname(fileURLToPath(import.meta.url)), '../../../bin/shoal')
const shoal = (h: LabHost, ...args: string[]): Promise<Result> => docker(h, args, { docker: SHOAL })

test.serial('a manager that is cut off only from the leader refuses a recovery, and no write is lost', async (t) => {
  t.timeout(400_000)
  const l = await lab('irc', '10.92.48', 3, 0)
  try {
    await swarm(l, DEFAULT_TIMEOUTS)
    const { hosts } = l.plan
    const name = (await nodes(hosts[0]!)).find((n) => n.ManagerStatus?.Leader)!.Description.Hostname
    const [follower, other] = hosts.filter((h) => h.name !== name) as [LabHost, LabHost]
    await l.partition(follower, l.host(name))
    await ok(other, 'network', 'create', '-d', 'overlay', 'missed')
    await until('the leader is missed', 60, async () =>
      /try another manager/.test((await shoal(follower, 'status')).stdout),
    )

    const { status, stderr } = await shoal(follower, 'swarm', 'recover', '-f')
    t.is(status, 1)
    t.true(stderr.includes(`the manager at ${other.address}:2377 has a leader`), stderr)
    await l.heal()
    await until(
      'it has the write',
      60,
      async () => (await docker(follower, ['network', 'inspect', 'missed'])).status === 0,
    )
  } finally {
    await l.down()
  }
})

test.serial('a swarm that lost two of three managers is recovered by one command, and takes them back', async (t) => {
  t.timeout(400_000)
  const l = await lab('irc', '10.92.48', 3, 0)
  try {
    const [m1, m2, m3] = l.plan.hosts as [LabHost, LabHost, LabHost]
    await swarm(l, DEFAULT_TIMEOUTS)
    const image = await webImage(l, m1)
    await ok(m1, 'service', 'create', '-d', '--name', 'web', '--constraint', 'node.hostname==m1', image)
    const [task] = await running(m1, 'web', 1, 60)
    t.regex((await shoal(m1, 'swarm', 'recover', '-f')).stderr, /there is nothing to recover/)
    for (const h of [m2, m3]) await l.kill(h)
    await until('the leader is missed', 60, async () => /reaches only itself/.test((await shoal(m1, 'status')).stdout))
    const { status, stdout: lost } = await shoal(m1, 'status')
    t.is(status, 1)
    t.regex(lost, /does not have a leader.*has 3 managers and needs 2 of them; this one reaches only itself/)

    const recovered = await shoal(m1, 'swarm', 'recover', '-f')
    t.is(recovered.status, 0, recovered.stderr)
    t.regex(recovered.stdout, /The swarm is recovered, with m1 as its only manager/)
    t.is((await running(m1, 'web', 1, 60))[0]!.ID, task!.ID, 'its task ran on')
    for (const h of [m2, m3]) {
      await l.start(h)
      await until(`${h.name} is a manager again`, 90, async () =>
        (await nodes(m1)).some(
          (n) =>
            n.Description.Hostname === h.name &&
            n.Status.State === 'ready' &&
            n.ManagerStatus?.Reachability === 'reachable',
        ),
      )
    }
    await until('no problem is left', 60, async () => (await shoal(m2, 'status')).status === 0)
  } finally {
    await l.down()
  }
})

test.serial('a CA rotation finishes when a node that was off returns', async (t) => {
  t.timeout(400_000)
  const l = await lab('irc', '10.92.48', 1, 1)
  try {
    const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
    await swarm(l, DEFAULT_TIMEOUTS)
    const rootsOf = (name: string): Promise<string> =>
      ok(m1, 'node', 'inspect', '-f', '{{.Description.TLSInfo.TrustRoot}}', name)
    const old = await ok(m1, 'swarm', 'ca')
    await l.kill(w1)
    for (const rotation of ['first', 'second']) {
      const before = await rootsOf('m1')
      await ok(m1, 'swarm', 'ca', '--rotate', '--detach')
      await until(`m1 has the root of the ${rotation} rotation`, 60, async () => (await rootsOf('m1')) !== before)
    }
    t.is(await ok(m1, 'swarm', 'ca'), old)
    await l.start(w1)
    await until('the rotation is complete', 90, async () => (await ok(m1, 'swarm', 'ca')) !== old)
    const root = await ok(m1, 'swarm', 'ca')
    for (const name of ['m1', 'w1'])
      await until(`${name} trusts only the new root`, 60, async () => (await rootsOf(name)) === root)
  } finally {
    await l.down()
  }
})
