// A database's life in a cluster, with the stock docker command and shoal. Hosts die in volume-homes.soak.ts.
import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { docker, type LabHost, lab, ok, running, swarm, tasks, until, webImage } from './support.js'
import { shoal } from './updates.js'
import { Writer } from './volume-writer.js'

test.serial('a writer loses no number through updates, drains and moves', async (t) => {
  t.timeout(400_000)
  const l = await lab('ivol', '10.93.10', 1, 2)
  t.teardown(() => l.down())
  const [m1, w1, w2] = l.plan.hosts as [LabHost, LabHost, LabHost]
  t.teardown(() => {
    if (t.passed) return
    for (const host of [w1, w2]) t.log(host.name, readFileSync(host.log, 'utf8').match(/.*volume transfer failed.*/g))
  })
  const succeeds = async (...args: string[]): Promise<string> => {
    const { status, stdout, stderr } = await shoal(m1, ...args)
    t.is(status, 0, `${args.join(' ')}: ${stdout}${stderr}`)
    return stdout + stderr
  }
  const fails = async (message: RegExp, ...args: string[]): Promise<void> => {
    const { status, stdout, stderr } = await shoal(m1, ...args)
    t.regex(stderr, message, stdout)
    t.is(status, 1)
  }
  const listed = (pattern: RegExp): Promise<boolean> =>
    until(`volume ls shows ${pattern}`, 60, async () => {
      const { stdout, stderr } = await shoal(m1, 'volume', 'ls', '--cluster')
      if (!pattern.test(stdout)) throw new Error(stdout + stderr)
      return true
    })
  await swarm(l, undefined, {})
  // The daemon's setting was taken over, and a client that does not know it leaves it on.
  await ok(m1, 'swarm', 'update', '--task-history-limit', '0')
  t.regex(await succeeds('info'), /Volume Homes: true/)
  const image = await webImage(l, m1)

  // A node that has the volume becomes its home.
  await ok(w1, 'volume', 'create', '--label', 'owner=shop', 'data')
  await listed(/data +- .*no home; on w1\n/)
  const writer = new Writer(l)
  await writer.create(m1, image, '--constraint', 'node.role==worker')
  await listed(/\ndata +w1 +[\d.]+k?B +db +- +ready\n/)

  const [first] = await running(m1, 'db', 1, 60)
  const updated = await docker(m1, ['service', 'update', '-d', '--force', '--update-order', 'start-first', 'db'])
  t.regex(updated.stderr, /volume data has a home.*stop-first/)
  await until('the task is replaced', 60, async () => (await running(m1, 'db', 1, 60))[0]!.ID !== first!.ID)
  await writer.writes()
  t.deepEqual(writer.violations(w1), [])

  await fails(/service db cannot run there \(node.role==worker/, 'volume', 'move', 'data', 'm1')
  await fails(/already on w1/, 'volume', 'move', 'data', 'w1')
  await fails(/no node has a volume named nothing/, 'volume', 'move', 'nothing', 'w2')
  await fails(/volume data is not lost: it is on w1/, 'volume', 'abandon', '--force', 'data')
  await fails(/node w1 is the home of volume data/, 'node', 'rm', 'w1')
  await ok(w2, 'volume', 'create', 'data')
  await listed(/same name on w2/)
  await fails(/w2 has another volume named data/, 'volume', 'move', 'data', 'w2')
  await ok(w2, 'volume', 'rm', 'data')
  await listed(/ready\n/)
  await ok(w1, 'run', '-d', '--name', 'reader', '-v', 'data:/data:ro', image)
  await fails(/in use by container reader, which is not a task.*it stays on w1/, 'volume', 'move', 'data', 'w2')
  await ok(w1, 'rm', '-f', 'reader')

  mkdirSync(join(writer.dataOn(w1), 'base'))
  writeFileSync(join(writer.dataOn(w1), 'base/table'), Buffer.alloc(3_000_000, 'row'))
  t.regex(await succeeds('volume', 'move', '--dry-run', 'data', 'w2'), /^would move data from w1 to w2: 3\.\d+MB/)

  // The target's daemon dies in the middle of the file. The next attempt continues in the same one.
  // If the direct connection takes too long to open, the data comes through the manager.
  const slow = { id: 1, from: ['w1', 'm1'], to: ['w2'], oneWay: true, impairment: { bitsPerSecond: 1e6 } }
  await l.changeFaults(() => [slow])
  const moving = succeeds('volume', 'move', 'data', 'w2')
  const staged = join(w2.dataRoot, 'volumes/.staged')
  const partial = await until('a part of the table has arrived', 60, async () => {
    const file = join(staged, readdirSync(staged)[0]!, '_data/base/table')
    return statSync(file).size > 0 && openSync(file, 'r')
  })
  t.teardown(() => closeSync(partial))
  await l.killDaemon(w2)
  await l.heal()
  await l.startDaemon(w2)
  t.regex(await moving, /moved and verified/)
  t.is(statSync(join(writer.dataOn(w2), 'base/table')).ino, fstatSync(partial).ino)
  t.deepEqual(readdirSync(staged), [])
  await writer.writes()
  await listed(/data +w2 +3\.\d+MB +db +- +ready; retired copy on w1\n/)
  t.deepEqual(writer.violations(w2), [])
  t.is(await ok(w2, 'volume', 'inspect', '-f', '{{.Labels.owner}}', 'data'), 'shop')
  t.is(await ok(w1, 'volume', 'ls', '-q'), '')

  // A drain stops the task, which waits; the volume is not pruned or removed meanwhile.
  t.regex(
    await succeeds('node', 'update', '--availability', 'drain', '--wait', 'w2'),
    /volume data is on w2: its task of service db is stopped/,
  )
  const waiting = 'volume data is on w2, which is drained'
  await until('the task waits', 60, async () =>
    (await tasks(m1, 'db')).some((task) => task.Status.Err?.startsWith(waiting)),
  )
  t.true((await succeeds('service', 'explain', 'db')).includes(waiting))
  await until('its container is removed', 60, async () => (await ok(w2, 'ps', '-aq')) === '')
  await ok(w2, 'volume', 'prune', '--all', '--force')
  t.regex((await docker(w2, ['volume', 'rm', 'data'])).stderr, /volume is in use by service db/)
  await succeeds('node', 'update', '--availability', 'active', 'w2')
  await writer.writes()

  // Without a direct connection, the data goes through the manager.
  await l.partition(w1, w2)
  const drainMs = Date.now()
  t.regex(
    await succeeds('node', 'update', '--availability', 'drain', '--move-volumes', '--wait', 'w2'),
    /moving data from w2 to w1/,
  )
  await l.heal()
  await writer.writes()
  await listed(/data +w1 .*retired copy on w1, w2\n/)
  const [{ Copies }] = JSON.parse(await succeeds('volume', 'inspect', '--cluster', 'data'))
  const [earlier, later] = ['w1', 'w2'].map((name) =>
    Date.parse(Copies.find((c: Record<string, string>) => c.Hostname === name && c.State === 'retired').RetiredAt),
  )
  t.true(earlier! < drainMs && drainMs < later! && later! <= Date.now())
  t.deepEqual(writer.violations(w1), [])
  t.regex(await succeeds('volume', 'prune', '--retired', '--force'), /data on w\d\ndata on w\d\n/)
  t.deepEqual(readdirSync(join(w2.dataRoot, 'volumes/.retired')), [])

  await docker(m1, ['import', '-c', 'VOLUME /db', '-', 'unnamed'], { input: Buffer.alloc(1024) })
  t.regex(
    await succeeds('service', 'create', '-d', '--no-resolve-image', '--replicas', '0', 'unnamed', 'true'),
    /keeps data in \/db/,
  )
  await ok(m1, 'service', 'rm', 'db')
  await until('its container is removed', 60, async () => (await ok(w1, 'ps', '-aq')) === '')
  t.deepEqual(writer.violations(w1), [])
  await succeeds('volume', 'rm', '--cluster', 'data')
  t.false(existsSync(writer.dataOn(w1)))
  await listed(/^VOLUME NAME.*\n$/)
})
