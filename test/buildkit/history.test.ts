import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import {
  BuildHistoryEventType,
  BuildHistoryRecord,
  type BuildHistoryRequest,
  Content,
  Control,
  type Method,
  RpcStatus,
  type StatusResponse,
} from '#proto/buildkit'
import { recordFilter } from '../../src/buildkit/history/record-filter.js'
import { withoutSecrets } from '../../src/buildkit/history/redact.js'
import { expiredRecords } from '../../src/buildkit/history/retention.js'
import { unpackStatus } from '../../src/buildkit/history/status-blob.js'
import { timestamp } from '../../src/buildkit/wire/timestamp.js'
import { BASE, build, caller, type Engine, engine, never, startBuild } from './engine.js'
import { folder } from './fake-client.js'

const dockerfile = (...lines: string[]) => ({ path: 'Dockerfile', content: lines.join('\n') })

async function all<Q, S>(t: ExecutionContext, on: Engine, method: Method<Q, S>, request: Partial<Q>): Promise<S[]> {
  const call = (await caller(t, on)).open(method, {}, never)
  await call.send(method.request.create(request))
  call.end()
  const answers: S[] = []
  for await (const some of call) answers.push(...some)
  return answers
}

const list = async (t: ExecutionContext, on: Engine, request: Partial<BuildHistoryRequest> = {}) =>
  (await all(t, on, Control.ListenBuildHistory, { earlyExit: true, ...request })).map((e) => e.record!)

const textOf = (parts: readonly StatusResponse[]): string =>
  Buffer.concat(parts.flatMap((p) => p.logs).map((l) => l.message)).toString()

const blob = async (t: ExecutionContext, on: Engine, digest: string, part = {}): Promise<Buffer> =>
  Buffer.concat((await all(t, on, Content.Read, { digest, ...part })).map((r) => r.data))

test('builds that succeeded and failed are listed with steps, output and errors, also by the next daemon', async (t) => {
  const root = folder(t)
  const first = await engine(t, root)
  const options = { 'build-arg:API_TOKEN': 'hidden', 'build-arg:VERSION': '2' }
  await build(t, first, { ref: 'good', files: [dockerfile(`FROM ${BASE}`, 'RUN hello')], options })
  await t.throwsAsync(build(t, first, { ref: 'bad', files: [dockerfile(`FROM ${BASE}`, 'RUN fail')] }))
  const before = await list(t, first)
  await first.buildkit.stop()
  writeFileSync(join(root, 'history/torn.build'), 'x')
  const next = await engine(t, root)
  const after = await list(t, next)
  t.deepEqual(after, before)
  t.deepEqual(
    after.map((r) => r.ref),
    ['bad', 'good'],
  )

  const [bad, good] = after as [BuildHistoryRecord, BuildHistoryRecord]
  t.deepEqual(good.frontendAttributes, { 'build-arg:API_TOKEN': 'xxxxx', 'build-arg:VERSION': '2' })
  t.is(good.exporterResponse['image.name'], 'docker.io/library/app:latest')
  t.is(good.error, null)
  t.true(good.totalSteps > 2 && good.completedSteps === good.totalSteps)
  t.is(textOf(await all(t, next, Control.Status, { ref: 'good' })), 'hello\n')

  const { digest, size } = good.logs!
  const logs = await blob(t, next, digest)
  t.is(logs.length, size)
  t.is(textOf(unpackStatus(logs)), 'hello\n')
  t.deepEqual(await blob(t, next, digest, { offset: 3, size: 5 }), logs.subarray(3, 8))
  const [provenance] = good.result!.attestations
  t.truthy(JSON.parse((await blob(t, next, provenance!.digest)).toString()).buildDefinition)

  t.regex(bad.error!.message, /^process "fail" did not complete/)
  t.deepEqual(bad.error!.details, [])
  const details = RpcStatus.decode(await blob(t, next, bad.externalError!.digest)).details.map((d) => d.typeUrl)
  t.deepEqual(
    details.map((d) => d.split('.').at(-1)),
    ['Source+json', 'Vertex+json'],
  )
  const client = await caller(t, next)
  const unknown = client.ask(Content.Info, { digest: `sha256:${'0'.repeat(64)}` }, never)
  t.is(((await t.throwsAsync(unknown)) as unknown as { code: string }).code, 'grpc5')
})

test('records are limited, filtered, pinned and removed, and a removed one stays away', async (t) => {
  const root = folder(t)
  const on = await engine(t, root)
  for (const ref of ['a', 'b', 'c']) await build(t, on, { ref, files: [dockerfile(`FROM ${BASE}`)] })
  const client = await caller(t, on)
  await client.ask(Control.UpdateBuildHistory, { ref: 'a', pinned: true }, never)
  await client.ask(Control.UpdateBuildHistory, { ref: 'c', delete: true }, never)
  const missing = client.ask(Control.UpdateBuildHistory, { ref: 'c', delete: true }, never)
  await t.throwsAsync(missing, { message: /no record of a build c/ })
  await on.buildkit.stop()
  const next = await engine(t, root)
  const refs = async (request: Partial<BuildHistoryRequest>) => (await list(t, next, request)).map((r) => r.ref)
  t.deepEqual(await refs({}), ['b', 'a'])
  t.deepEqual(await refs({ limit: 1 }), ['b'])
  t.deepEqual(await refs({ ref: 'a' }), ['a'])
  t.deepEqual(await refs({ activeOnly: true }), [])
  t.deepEqual(await refs({ filter: ['status==error'] }), [])
  t.deepEqual(await refs({ filter: ['status==completed,ref~=a'] }), ['a'])
  await t.throwsAsync(refs({ filter: ['size==1'] }), { message: /invalid filter "size==1"/ })
  t.deepEqual(
    (await list(t, next)).map((r) => r.pinned),
    [false, true],
  )
})

test('a build that runs is listed, its output is sent to everybody, and listeners are notified of its end', async (t) => {
  const on = await engine(t)
  const stop = new AbortController()
  const files = [dockerfile(`FROM ${BASE}`, 'RUN wait')]
  const started = await startBuild(t, on, { ref: 'r', files, signal: stop.signal })
  const progress = [0, 1].map(() => all(t, on, Control.Status, { ref: 'r' }))
  await started.finish(await started.solve())
  await on.solver.waiting
  progress.push(all(t, on, Control.Status, { ref: 'r' }))
  const call = (await caller(t, on)).open(Control.ListenBuildHistory, {}, never)
  await call.send({ ref: 'r', filter: [], limit: 0, activeOnly: true, earlyExit: false })
  call.end()
  const types: number[] = []
  for await (const events of call) {
    types.push(...events.map((e) => e.type))
    if (types.length === 1) stop.abort(new Error('^C'))
    else break
  }
  t.deepEqual(types, [BuildHistoryEventType.STARTED, BuildHistoryEventType.COMPLETE])
  for (const parts of await Promise.all(progress)) t.is(textOf(parts), 'wait\n')
  t.is((await list(t, on, { filter: ['status==canceled'] })).length, 1)
})

test('the last 50 records stay, those of two days up to 200, and pinned ones beside them', (t) => {
  const hour = 3600_000
  const ages = (hours: (i: number) => number, count: number) =>
    Array.from({ length: count }, (_, i) =>
      BuildHistoryRecord.create({ ref: String(i), completed: timestamp(1e12 - hours(i) * hour), pinned: i === 0 }),
    )
  t.deepEqual(
    expiredRecords(
      ages((i) => 100 + i, 51),
      1e12,
    ),
    [],
  )
  t.deepEqual(
    expiredRecords(
      ages((i) => 100 + i, 53),
      1e12,
    ).map((r) => r.ref),
    ['51', '52'],
  )
  t.is(
    expiredRecords(
      ages((i) => i / 100, 201),
      1e12,
    ).length,
    0,
  )
  t.is(
    expiredRecords(
      ages((i) => i / 100, 203),
      1e12,
    ).length,
    2,
  )
})

test('times in filters are points of time, or count back from now', (t) => {
  const record = BuildHistoryRecord.create({ created: timestamp(1e12), completed: timestamp(1e12 + 5000) })
  const matches = (filter: string) => recordFilter([filter], 1e12 + 3600_000)(record)
  t.true(matches('startedAt>=1h'))
  t.false(matches('startedAt>59m'))
  t.true(matches('completedAt<2001-09-09T02:00:00Z'))
  t.true(matches('duration>4s,duration<6s'))
  t.throws(() => matches('duration>soon'), { message: /invalid filter "duration>soon"/ })
  t.throws(() => matches('constructor==1'), { message: /invalid filter/ })
})

test('passwords in URLs and credentials of caches are no part of a record', (t) => {
  const caches = JSON.stringify([{ Type: 's3', Attrs: { bucket: 'b', secret_access_key: 'x1' } }])
  const told = withoutSecrets({ context: 'https://me:x1@example.com/a.git', 'cache-imports': caches, target: 'key' })
  t.false(JSON.stringify(told).includes('x1'))
  t.is(told.target, 'key')
  t.is(told.context, 'https://xxxxx@example.com/a.git')
})
