// What the builder accepts from a deployer, whatever the client sends.
import test, { type ExecutionContext } from 'ava'
import { Control, type ControlSolveRequest, Health, LLBBridge } from '#proto/buildkit'
import { definitionOf } from '../../src/buildkit/build/definition.js'
import { mayUseLocalImage } from '../../src/buildkit/build/deployer-images.js'
import { watchDisk } from '../../src/buildkit/build/disk-limit.js'
import { Sessions } from '../../src/buildkit/client/sessions.js'
import type { BuildPolicy, BuildSummary, Deployer, SuperviseBuild } from '../../src/buildkit/index.js'
import { forbidden, notFound } from '../../src/common/index.js'
import { unambiguousImageName } from '../../src/common/rules/stack-image.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { requireRoot } from '../support/root.js'
import { until } from '../support/until.js'
import { BASE, type Call, caller, type Engine, engine, never, startBuild } from './engine.js'
import { connection, serve } from './fake-client.js'

test.serial.before(requireRoot)

const POLICY: BuildPolicy = {
  stack: 'shop',
  memoryBytes: 2 ** 30,
  sharedMemoryBytes: 2 ** 30,
  nanoCpus: 0,
  diskBytes: 2 ** 50,
  async resolveImage(reference) {
    if (reference.startsWith('sha256:')) throw forbidden('otherStack', 'a deployer may not use the image ID')
    if (reference.includes('stack.shoal/bank/')) throw forbidden('otherStack', 'it belongs to another stack')
    return unambiguousImageName(reference)
  },
}
const deployerOf = (...stacks: string[]): Deployer => ({
  id: stacks.join(),
  defaultStack: stacks.length === 1 ? stacks[0]! : null,
  async policyOf(stack) {
    if (!stacks.includes(stack)) throw forbidden('outsideStacks', `${stack} is another user's stack`)
    return { ...POLICY, stack }
  },
})
const SHOP = deployerOf('shop')
const image = (name: string, more = {}) => [{ type: 'moby', attributes: { name, ...more } }]
const OWN = image('stack.shoal/shop/web')
const files = (...lines: string[]) => [{ path: 'Dockerfile', content: lines.join('\n') }]
const ofShop = (ref: string): Call => ({
  ref,
  deployer: SHOP,
  exporters: OWN,
  files: files(`FROM ${BASE}`, 'RUN hello'),
})

/** Builds in one call, as `shoal build` does. */
async function solve(t: ExecutionContext, on: Engine, call: Call, request: Partial<ControlSolveRequest> = {}) {
  return (await startBuild(t, on, { ...call, request: { frontend: 'dockerfile.v0', ...request } })).done
}

test("a deployer's image gets names of its stack only, and is not pushed or exported", async (t) => {
  const on = await engine(t)
  t.is((await solve(t, on, ofShop('ok'))).exporterResponse['image.name'], 'stack.shoal/shop/web:latest')
  const cases: [ControlSolveRequest['exporters'], RegExp][] = [
    [image('web'), /the name web: name the image stack.shoal\/shop\/NAME/],
    [image('stack.shoal/shop/web,registry.test/web'), /the name registry.test\/web/],
    [image('stack.shoal/shop'), /the name stack.shoal\/shop:/],
    [image(`stack.shoal/shop/web@sha256:${'1'.repeat(64)}`), /the name/],
    [image(''), /without a name/],
    [image('stack.shoal/bank/web'), /another user's stack/],
    [[...OWN, ...image('stack.shoal/bank/web')], /several stacks/],
    [image('stack.shoal/shop/web', { push: 'true' }), /may not use push/],
    [image('stack.shoal/shop/web', { 'dangling-name-prefix': 'x' }), /output option dangling-name-prefix/],
    ...['local', 'tar', 'oci', 'docker'].map((type): (typeof cases)[0] => [[{ type, attributes: {} }], /output type=/]),
  ]
  for (const [i, [exporters, message]] of cases.entries())
    await t.throwsAsync(solve(t, on, { ...ofShop(`b${i}`), exporters }), { message })
  await t.throwsAsync(
    solve(t, on, ofShop('old'), { exporters: [], exporter: 'moby', exporterAttributes: { name: 'web' } }),
    {
      message: /the name web/,
    },
  )
  t.is(on.solver.solved.length, 1)
})

test('options that are not known to be safe are refused before any step', async (t) => {
  const on = await engine(t)
  const cache = (key: string, type: string, ref = 'registry.test/cache') => ({
    cache: { imports: [], exports: [], [key]: [{ type, attributes: { ref } }] },
  })
  const option = (key: string, value: string) => ({ frontendAttributes: { [key]: value } })
  const cases: [object, RegExp][] = [
    [{ entitlements: ['network.host'] }, /entitlement network.host/],
    [{ entitlements: ['security.insecure'] }, /entitlement security.insecure/],
    [{ frontend: 'gateway.v0', ...option('source', 'registry.test/frontend') }, /registry.test\/frontend/],
    [cache('exports', 'registry'), /cache_to with type=registry/],
    [cache('exports', 'local'), /cache_to with type=local/],
    [cache('imports', 'local'), /cache_from with type=local/],
    [cache('imports', 'registry', 'stack.shoal/bank/web'), /belongs to another stack/],
    [cache('imports', 'registry', `sha256:${'1'.repeat(64)}`), /image ID/],
    [option('force-network-mode', 'host'), /the network host/],
    [option('cgroup-parent', '/'), /option cgroup-parent/],
    [option('a-future-option', '1'), /option a-future-option/],
    [option('ulimit', 'rtprio=1'), /ulimit rtprio/],
    [option('ulimit', 'fsize=-1'), /ulimit fsize/],
    [option('context', 'git@git.test:app.git'), /the URL git@git.test/],
    [option('context:a', 'oci-layout://x'), /the context oci-layout/],
    [option(`context:${BASE}`, 'docker-image://stack.shoal/bank/web'), /belongs to another stack/],
  ]
  for (const [i, [request, message]] of cases.entries())
    await t.throwsAsync(solve(t, on, ofShop(`b${i}`), request), { message })
  const started = await startBuild(t, on, ofShop('bridge'))
  await t.throwsAsync(started.solve({ 'cgroup-parent': '/' }), { message: /option cgroup-parent/ })
  t.deepEqual(on.solver.solved, [])
})

test("a Dockerfile cannot use the host's network or another stack's image, and its plan says so", async (t) => {
  const on = await engine(t)
  const cases: [string, RegExp][] = [
    ['RUN --network=host true', /deployer's build may not use the network host/],
    ['RUN --security=insecure true', /insecure/],
    ['ADD ssh://git.test/app.git /', /the URL ssh:/],
    ['FROM stack.shoal/bank/web', /belongs to another stack/],
    ['COPY --from=stack.shoal/bank/web / /', /belongs to another stack/],
    ['RUN --mount=from=stack.shoal/bank/web,target=/m true', /belongs to another stack/],
    [`FROM sha256:${'1'.repeat(64)}`, /image ID/],
  ]
  for (const [i, [line, message]] of cases.entries()) {
    const started = await startBuild(t, on, { ...ofShop(`b${i}`), files: files(`FROM ${BASE}`, line) })
    await t.throwsAsync(started.solve(), { message })
  }
  t.deepEqual(on.solver.solved, [])
})

test("sessions, builds, results, the history and the cache's records of others are out of reach", async (t) => {
  const on = await engine(t)
  const admin = await startBuild(t, on, { ref: 'same', files: files(`FROM ${BASE}`, 'RUN of-admin') })
  const planned = await admin.solve()
  const both = deployerOf('shop', 'blog')
  const blog = await startBuild(t, on, { ...ofShop('blog'), deployer: both, exporters: image('stack.shoal/blog/web') })
  const own = await startBuild(t, on, { ...ofShop('same'), deployer: both })
  const evaluate = (ref: string) => own.client.ask(LLBBridge.Evaluate, { ref }, never, own.metadata)
  await t.throwsAsync(evaluate(planned.result!.ref!.id), { message: /no longer available/ })
  await t.throwsAsync(evaluate((await blog.solve()).result!.ref!.id), { message: /result of a build for stack blog/ })
  await own.finish(await own.solve())
  await own.done
  await admin.finish(planned)
  await admin.done
  t.deepEqual(
    on.solver.solved.map(({ steps }) => steps.at(-1)!.name.split(' ').at(-1)),
    ['hello', 'of-admin'],
  )

  const client = await caller(t, on, SHOP)
  const message = /only an admin may list or change the build cache/
  await t.throwsAsync(client.ask(Control.DiskUsage, {}, never), { message })
  await t.throwsAsync(client.ask(Control.Prune, { all: true }, never), { message })
  await t.throwsAsync(client.ask(Control.ListenBuildHistory, { earlyExit: true }, never), { message })
  await t.throwsAsync(client.ask(Control.UpdateBuildHistory, { ref: 'same' }, never), { message })
})

test('a build without a stack can be opened, as by buildx, and plans nothing', async (t) => {
  const on = await engine(t)
  const started = await startBuild(t, on, { ...ofShop('probe'), deployer: deployerOf('shop', 'blog'), exporters: [] })
  const message = /an image without a name/
  await t.throwsAsync(started.solve(), { message })
  await t.throwsAsync(started.solve({}, { definition: definitionOf('result') }), { message })
  await started.client.ask(LLBBridge.Return, {}, never, started.metadata)
  t.deepEqual((await started.done).exporterResponse, {})
})

test('a build is stopped at its disk limit', async (t) => {
  const on = await engine(t)
  const deployer = { ...SHOP, policyOf: async () => ({ ...POLICY, diskBytes: -(2 ** 50) }) }
  const waits = solve(t, on, { ...ofShop('full'), deployer, files: files(`FROM ${BASE}`, 'RUN wait') })
  await t.throwsAsync(waits, { message: /exceeded its disk limit/ })

  for (const [used, expected] of [
    [{ availableBytes: 6000, availableInodes: 50 }, /^$/],
    [{ availableBytes: 5999 }, /disk limit of 4kB/],
    [{ availableInodes: 49 }, /disk limit of 50 files/],
  ] as const) {
    const first = { usedBytes: 0, availableBytes: 10_000, usedInodes: 0, availableInodes: 100 }
    const usages = [first, { ...first, ...used }]
    let tick = (): void => {}
    const errors: unknown[] = []
    const clock = { every: (_: number, fn: () => void) => (tick = fn) }
    await watchDisk({ clock: clock as never, usage: async () => usages.shift()! }, 4000, (error) => errors.push(error))
    tick()
    await null
    t.regex(errors.join(), expected)
  }
})

test("a build reads the host's image only by the name that the policy has checked", async (t) => {
  const digest = `@sha256:${'2'.repeat(64)}`
  const tags: Record<string, string[]> = {
    'stack.shoal/shop/base': ['stack.shoal/shop/base:latest'],
    [`stack.shoal/shop/base${digest}`]: [],
    abc123: ['stack.shoal/bank/web:latest'],
    'db:latest': ['db:latest'],
  }
  const images = {
    get: async (name: string) =>
      tags[name] ? { repoTags: tags[name], repoDigests: [] } : Promise.reject(notFound('no', 'no')),
  }
  const mayUse = (name: string): Promise<boolean> => mayUseLocalImage(images as never, POLICY, name)
  for (const name of ['stack.shoal/shop/base', 'db']) t.true(await mayUse(name), name)
  for (const name of [`stack.shoal/shop/base${digest}`, 'abc123', 'missing']) t.false(await mayUse(name), name)
})

test('the error of a private base image says where to log in', async (t) => {
  const building = solve(t, await engine(t), { ...ofShop('private'), files: files('FROM private.test/base') })
  await t.throwsAsync(building, { message: /run "shoal login private.test" .* never the cluster's/ })
})

test('the supervisor sees every build, also a refused or internal one, and can cancel it', async (t) => {
  const on = await engine(t)
  const summaries: (() => BuildSummary)[] = []
  const cancel = new AbortController()
  const supervise: SuperviseBuild = (summary, build) => {
    summaries.push(summary)
    return build(cancel.signal)
  }
  await t.throwsAsync(solve(t, on, { ...ofShop('refused'), supervise, exporters: image('stack.shoal/bank/web') }))
  t.like(summaries[0]!(), { stack: 'bank', images: ['stack.shoal/bank/web'] })
  const call = { ...ofShop('hung'), supervise, exporters: [], files: files(`FROM ${BASE}`, 'RUN wait') }
  const hung = await startBuild(t, on, { ...call, request: { frontend: 'dockerfile.v0', internal: true } })
  await until('the command runs', () => summaries[1]!().steps.join().includes('RUN wait'))
  t.is(summaries[1]!().stack, 'shop')
  cancel.abort(forbidden('buildCancelled', 'cancelled by an admin'))
  await t.throwsAsync(hung.done, { message: /cancelled by an admin/ })
})

test('the session of a client that no longer answers is closed, and that of one without a health service stays', async (t) => {
  const clock = new FakeClock()
  const sessions = new Sessions(clock)
  t.teardown(() => sessions.close())
  const open = async (id: string, answers: boolean) => {
    const { ours, theirs } = await connection(t)
    if (answers) serve(t, theirs, {})
    sessions.add({ 'x-docker-expose-session-uuid': id }, ours)
    return (await sessions.find(id, never)).connection
  }
  const silent = await open('silent', false)
  const alive = await open('alive', true)
  for (let seconds = 0; seconds < 100; seconds += 10) {
    t.is(silent.isClosed, seconds >= 90, `after ${seconds} s`)
    await clock.advance(10_000)
    // The client answers calls in their order.
    for (const _ of [1, 2]) await alive.ask(Health.Check, {}, never).catch(() => {})
  }
  t.false(alive.isClosed)
})
