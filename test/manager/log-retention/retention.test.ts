import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Cluster, ClusterSpec, NodeState } from '#proto'
import { parseLogRetention } from '../../../src/common/rules/log-retention.js'
import { nativeDirectory } from '../../support/native-directory.js'
import { smallDisk } from '../../support/small-disk.js'
import { until } from '../../support/until.js'
import { TestCluster, type TestContainer, texts } from './cluster.js'

const HOUR_MS = 3_600_000

/** Writes each line into a block of its own, and waits for its copy. */
async function keep(cluster: TestCluster, container: TestContainer, ...lines: string[]): Promise<void> {
  for (const line of lines) {
    container.write([line])
    await cluster.holdersOf(line)
  }
}

test('lines outlive their task, their host, and then the holder of their copy', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'first')
  web.write(['last'])
  web.remove()
  const [holder] = await c.holdersOf('last')
  t.deepEqual(await c.lines(), ['first', 'last'])
  await c.down(c.w1)
  await c.holdersOf('last')
  await c.down(holder!)
  t.deepEqual(await c.lines(), ['first', 'last'])
  await c.up(holder!)
  await c.up(c.w1)
  t.true((await c.holdersOf('last')).includes(c.w1), 'the third copy is removed, not the original')
})

test("a worker gets a manager's lines only while no other manager is up", async (t) => {
  const c = await new TestCluster().start(t)
  await c.down(c.m2)
  await keep(c, await c.run(c.m1, 'web'), 'first')
  t.is(c.w1.files.length, 1)
  await c.up(c.m2)
  await until('the copy has moved', () => c.w1.files.length === 0)
  t.deepEqual(await c.holdersOf('first'), [c.m1, c.m2])
})

for (const logRetentionSeconds of [86_400, null])
  test(`with a retention of ${logRetentionSeconds}, a search filters and merges by time`, async (t) => {
    const c = await new TestCluster().start(t, { logRetentionSeconds })
    const containers = [await c.run(c.w1, 'shop_web'), await c.run(c.m1, 'shop_web'), await c.run(c.w1, 'shop_db')]
    const startMs = Date.now() - HOUR_MS
    const lines = ['GET 200', 'GET 503', 'Ärger', 'PUT 500\r', 'a.b', 'last']
    for (const [i, line] of lines.entries()) containers[i % 3]!.write([line], startMs + i * 1000)
    if (logRetentionSeconds) await c.holdersOf('last')
    t.deepEqual(await c.lines({ stack: 'shop' }), lines)
    t.deepEqual(await c.lines({ references: ['shop_db'] }), ['Ärger', 'last'])
    t.deepEqual(await c.lines({ pattern: ' 5\\d\\d$|(?i)^ä' }), lines.slice(1, 4))
    t.deepEqual(await c.lines({ sinceMs: startMs + 1000, untilMs: startMs + 2500 }), lines.slice(1, 3))
    t.deepEqual(await c.lines({ pattern: 'T', tail: 2 }), ['GET 503', 'PUT 500\r'])
    t.is(c.w1.files.length > 0, logRetentionSeconds !== null)
  })

test('a restarted daemon continues in a log that was rotated and compressed, and reports deleted files as a gap', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'first')
  await c.down(c.w1)
  web.write(['second'])
  renameSync(web.path, `${web.path}.1`)
  web.write(['third'])
  execFileSync(join(nativeDirectory, 'shoal-compress'), [web.path, '3'])
  await c.up(c.w1)
  await c.holdersOf('third')
  await c.down(c.w1)
  web.write(['lost'])
  for (const path of [web.path, `${web.path}.1.gz`]) rmSync(path)
  web.write(['fourth'])
  await c.up(c.w1)
  await c.holdersOf('fourth')
  await c.down(c.w1)
  t.deepEqual(await c.lines(), ['first', 'second', 'third', 'GAP', 'fourth'])
})

test('with max-file=1, a rotation loses no line', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web', { maxFiles: 1 })
  await keep(c, web, 'first')
  web.write(['second'])
  writeFileSync(`${web.path}.next`, '')
  renameSync(`${web.path}.next`, web.path)
  await keep(c, web, 'third')
  t.deepEqual(await c.lines(), ['first', 'second', 'third'])
})

test('after a power failure has cut off a segment and a log, each line is found once', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'first', 'second', 'third')
  await c.down(c.w1)
  const file = c.w1.files[0]!
  truncateSync(file, readFileSync(file).indexOf('second'))
  appendFileSync(file, Buffer.alloc(10_000))
  truncateSync(web.path, statSync(web.path).size - 20)
  appendFileSync(web.path, '\0\0\0\n')
  await c.up(c.w1)
  await keep(c, web, 'fourth')
  t.deepEqual(await c.lines(), ['first', 'second', 'third', 'fourth'])
})

test('a power failure that undoes a rotation leaves no gap', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  web.write(['first'], Date.now() - HOUR_MS)
  await c.holdersOf('first')
  renameSync(web.path, `${web.path}.1`)
  await keep(c, web, 'second')
  await c.down(c.w1)
  renameSync(`${web.path}.1`, web.path)
  await c.up(c.w1)
  await until('it is collected again', () => c.m1.files.length + c.m2.files.length >= 2)
  await keep(c, web, 'third')
  t.deepEqual(await c.lines(), ['first', 'second', 'third'])
})

test('a damaged block is read from the other copy, and is a gap if both are damaged', async (t) => {
  const c = await new TestCluster().start(t)
  await keep(c, await c.run(c.w1, 'web'), 'first', 'second', 'third')
  const [holder] = await c.holdersOf('third')
  const damage = (file: string): void =>
    writeFileSync(file, readFileSync(file, 'latin1').replace('second', 'SECOND'), 'latin1')
  damage(c.w1.files[0]!)
  t.deepEqual(await c.lines(), ['first', 'second', 'third'])
  damage(holder!.files[0]!)
  t.deepEqual(await c.lines(), ['first', 'GAP', 'third'])
})

test('a node that fails during a search is replaced by the copies', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  const lines = Array.from({ length: 10_000 }, (_, i) => `line ${i}`)
  web.write(lines)
  await until('they are collected', () => c.m1.files.length + c.m2.files.length > 0)
  await keep(c, web, 'last')
  const found: string[] = []
  for await (const items of c.search({})) if (found.push(...texts(items)) > 0 && c.w1.logs) await c.down(c.w1)
  t.true(found.join() === [...lines, 'last'].join())
})

test('a search goes on when a new leader marks all nodes as unknown, and fails when all are down', async (t) => {
  const c = await new TestCluster().start(t)
  await keep(c, await c.run(c.w1, 'web'), 'first')
  const search = c.search({})
  await search.next()
  for (const node of c.nodes) await c.setState(node, NodeState.NODE_UNKNOWN)
  t.like((await search.next()).value, [{ Text: 'first' }])
  await search.return(undefined)
  t.deepEqual(await c.lines(), ['first'])
  for (const node of c.nodes) await c.down(node)
  await t.throwsAsync(c.lines(), { code: 'noNodeAnswered' })
})

test('a deletion reaches a node that was down, even with its clock ahead, and spares later lines', async (t) => {
  const c = new TestCluster()
  c.w1.clockOffsetMs = HOUR_MS
  await c.start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'password')
  await keep(c, await c.run(c.w1, 'db'), 'other')
  await c.down(c.w1)
  t.deepEqual(await c.control.delete('web'), { Service: 'web', PendingNodes: ['w1'] })
  await c.holdersOf('password', 0)
  web.write(['later'], c.w1.clock.now() + 60_000)
  await c.up(c.w1)
  t.deepEqual(await c.lines(), ['GAP', 'other', 'later'])
  await c.holdersOf('later')
  await c.holdersOf('password', 0)
  await t.throwsAsync(c.control.delete('wbe'), { code: 'logsNotFound' })
})

test("a removed service's lines are visible only to its stack, also when another stack takes its name", async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'shop_web')
  await keep(c, web, 'private')
  web.remove()
  await c.store.update((tx) => tx.remove('service', tx.byName('service', 'shop_web')!.id))
  const references = ['shop_web']
  t.deepEqual(await c.lines({ references, visibleStacks: ['sh*'] }), ['private'])
  t.deepEqual(await c.lines({ stack: 'shop', visibleStacks: ['shop'] }), ['private'])
  await t.throwsAsync(c.lines({ references, visibleStacks: ['blog'] }), { code: 'logsNotFound' })
  await keep(c, await c.run(c.w1, 'shop_web', { labels: { 'com.docker.stack.namespace': 'blog' } }), 'public')
  t.deepEqual(await c.lines({ references, visibleStacks: ['blog'] }), ['public'])
  t.deepEqual(await c.lines({ visibleStacks: ['blog'] }), ['public'])
  t.deepEqual(await c.lines({ references }), ['private', 'public'])
})

test('a service that has opted out is searched only while its container exists', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web', { labels: { 'shoal.logs.keep': ' False' } })
  web.write(['private'])
  await keep(c, await c.run(c.w1, 'db'), 'other')
  t.deepEqual(await c.lines(), ['private', 'other'])
  web.remove()
  t.deepEqual(await c.lines(), ['other'])
})

test('a noisy service evicts only its own lines, which leaves a gap', async (t) => {
  const logRetentionBytes = 2 ** 20
  const c = await new TestCluster().start(t, { logRetentionBytes })
  const quiet = await c.run(c.w1, 'shop_quiet')
  const noisy = await c.run(c.w1, 'shop_noisy')
  await keep(c, quiet, '>quiet')
  await keep(c, noisy, '>first')
  quiet.remove()
  noisy.write(Array.from({ length: 300 }, () => randomBytes(10_000).toString('base64')))
  noisy.write(['>last'])
  noisy.remove()
  await c.down(c.m1)
  await c.down(c.m2)
  await until('all is collected', async () => (await c.lines({ pattern: '>' })).includes('>last'))
  const bytes = (): number =>
    c.w1.files.reduce((sum, file) => sum + (statSync(file, { throwIfNoEntry: false })?.size ?? 0), 0)
  await until('the budget is met', () => bytes() <= logRetentionBytes)
  t.deepEqual(await c.lines({ pattern: '>' }), ['>quiet', 'GAP', '>last'])
})

test("lines expire by the retention, but not by a jump of their node's clock", async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'recent')
  web.write(['set back'], Date.now() - 3 * HOUR_MS)
  await c.holdersOf('set back')
  t.deepEqual(await c.lines(), ['set back', 'recent'])
  web.remove()
  c.w1.clockOffsetMs = 1000 * HOUR_MS
  await c.configure({ logRetentionSeconds: 7200 })
  await c.holdersOf('set back', 0)
  t.true((await c.holdersOf('recent')).includes(c.w1))
  await c.configure({ logRetentionSeconds: 0 })
  await c.holdersOf('recent', 0)
})

test('on a full disk all lines stay readable, and are kept once there is space', async (t) => {
  const disk = smallDisk(t, 1)
  const c = new TestCluster()
  c.w1.dir = join(disk.dir, 'kept-logs')
  await c.start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, 'first')
  disk.fill()
  const large = randomBytes(9000).toString('base64')
  web.write([large])
  await until('a write has failed', () => c.w1.warnings.includes("failed to keep a container's log"))
  t.deepEqual(await c.lines(), ['first', large])
  disk.free()
  await until('it is copied', () => c.m1.files.length + c.m2.files.length === 2)
  web.remove()
  t.deepEqual(await c.lines(), ['first', large])
})

test('control characters are kept, and damage in a log hides no other line', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  const lines = ['\0\x01\x1b[2J\b\f\t\\"\ufffd😀', '', '","stream":"stderr","time":"x"}']
  web.write(lines)
  appendFileSync(web.path, `${'\0'.repeat(3_000_000)}\n{"log":"Z"}\n{"log":"\\Z"}\n{"log":"a","time":"Z"}\n`)
  await until('they are copied', () => c.m1.files.length + c.m2.files.length > 0)
  await keep(c, web, 'last')
  await c.down(c.w1)
  t.deepEqual(await c.lines(), [...lines, 'last'])
})

test('a malformed or exponential pattern is refused', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  web.write([`${'a'.repeat(100)}!`])
  await t.throwsAsync(c.m1.logs!.checkPattern('a('), { message: /^invalid pattern "a\(": missing closing parenthesis/ })
  await t.throwsAsync(c.lines({ pattern: '^(a|aa)+$' }), { message: /match limit exceeded/ })
})

test('a followed search shows each line once, through a restart and from a new task', async (t) => {
  const c = await new TestCluster().start(t)
  const web = await c.run(c.w1, 'web')
  await keep(c, web, '>first')
  const steps = [
    async () => web.write(['noise', '>second']),
    async () => {
      await c.down(c.w1)
      web.write(['>third'])
      await c.up(c.w1)
    },
    async () => (await c.run(c.m1, 'web')).write(['>fourth']),
  ]
  const found: string[] = []
  for await (const items of c.search({ pattern: '>', follow: true })) {
    if (found.push(...texts(items)) >= 4) break
    if (items.length === 0 && found.length + steps.length === 4) await steps.shift()!()
  }
  t.deepEqual(found, ['>first', '>second', '>third', '>fourth'])
})

test('a cluster of an earlier version has no retention', (t) => {
  // The id "c", and a spec with volume homes.
  const old = Cluster.decode(Buffer.from('0a01631a03a00101', 'hex'))
  t.deepEqual([old.spec, old.logDeletions], [ClusterSpec.create({ volumeHomes: true, logRetentionSeconds: null }), []])
})

test('a retention is a duration within its range, or off', (t) => {
  t.deepEqual(['7d', '1m', 'OFF', '0'].map(parseLogRetention), [604_800, 60, 0, 0])
  for (const text of ['7', '-1d', '59s', '366d', ''])
    t.throws(() => parseLogRetention(text), { code: 'badLogRetention' })
})
