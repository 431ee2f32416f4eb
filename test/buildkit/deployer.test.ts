// What the builder accepts from a deployer, whatever the client sends.
import test, { type ExecutionContext } from 'ava'
import { Control, type ControlSolveRequest, LLBBridge } from '#proto/buildkit'
import { definitionOf } from '../../src/buildkit/build/definition.js'
import { mayUseLocalImage } from '../../src/buildkit/build/deployer-images.js'
import { watchDisk } from '../../src/buildkit/build/disk-limit.js'
import type { BuildPolicy, Deployer } from '../../src/buildkit/index.js'
import { forbidden, notFound } from '../../src/common/index.js'
import { requireRoot } from '../support/root.js'
import { BASE, type Call, caller, type Engine, engine, never, startBuild } from './engine.js'

test.serial.before(requireRoot)

const POLICY: BuildPolicy = { stack: 'shop', memoryBytes: 2 ** 30, nanoCpus: 0, diskBytes: 2 ** 50, grantedImages: [] }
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

test("of the host's images, a build reads those that the stack's tasks may run", async (t) => {
  const digest = `@sha256:${'2'.repeat(64)}`
  const host: Record<string, { readonly repoTags: string[]; readonly project?: string; readonly isPublished?: true }> =
    {
      'stack.shoal/shop/base': { repoTags: ['stack.shoal/shop/base:latest'] },
      [`stack.shoal/shop/base${digest}`]: { repoTags: [], project: 'bank' },
      abc123: { repoTags: ['stack.shoal/bank/web:latest'] },
      tools: { repoTags: ['tools:latest'] },
      'shop-web': { repoTags: ['shop-web:latest'], project: 'shop' },
      'bank-web': { repoTags: ['bank-web:latest'], project: 'bank' },
      'registry.test/bank': { repoTags: ['registry.test/bank:latest'], project: 'bank', isPublished: true },
    }
  const images = {
    get: async (name: string) =>
      host[name] ? { ...host[name], repoDigests: [] } : Promise.reject(notFound('no', 'no')),
    identify: async (name: string) => host[name],
  }
  const mayUse = (name: string, policy = POLICY): Promise<boolean> => mayUseLocalImage(images as never, policy, name)
  for (const name of ['stack.shoal/shop/base', 'tools', 'shop-web', 'registry.test/bank'])
    t.true(await mayUse(name), name)
  for (const name of [`stack.shoal/shop/base${digest}`, 'abc123', 'missing']) t.false(await mayUse(name), name)
  await t.throwsAsync(mayUse('bank-web'), { message: /stack allow shop --image docker.io\/library\/bank-web:latest/ })
  t.true(await mayUse('bank-web', { ...POLICY, grantedImages: ['docker.io/library/bank-web:latest'] }))
})
