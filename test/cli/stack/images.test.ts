import test from 'ava'
import { type Api, ApiError } from '../../../src/cli/api.js'
import { ImageResolver, refreshLogin } from '../../../src/cli/stack/images.js'
import { checkImages } from '../../../src/cli/stack/restore-revision.js'
import { planRollback, type Service, type ServiceSpec, serviceSpec } from '../../../src/compose/stack/index.js'
import { projectOf, stackOf } from '../../compose/support.js'

process.env.DOCKER_CONFIG = '/nonexistent'
process.env.DOCKER_AUTH_CONFIG = JSON.stringify({ auths: { 'a.test': { auth: btoa('ann:one') } } })

const IMAGE = 'a.test/app:latest'
type Headers = Readonly<Record<string, string>> | undefined

const specOf = (keys: string): ServiceSpec =>
  serviceSpec(stackOf(`services: {web: {${keys}}}`), 'web', () => ({ id: '', name: '' }))
const userOf = (headers: Headers): string | undefined =>
  JSON.parse(Buffer.from(headers?.['X-Registry-Auth'] ?? 'e30', 'base64url').toString()).username

function deployed(digest: string, spec = specOf(`image: '${IMAGE}'`)): Service {
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Image: `${IMAGE}@${digest}` }
  return { ID: 'id', Version: { Index: 1 }, Spec: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } } }
}

/** The digest that a deploy gives a service which runs "old", and its warnings. */
async function redeploy(answer: (headers: Headers) => object, sendsLogin: boolean): Promise<string[]> {
  const warnings: string[] = []
  const api = { get: async (_path: string, _query: unknown, headers: Headers) => answer(headers) } as unknown as Api
  const images = new ImageResolver(api, 'always', (text) => warnings.push(text), sendsLogin)
  await images.resolveDigest(IMAGE)
  const { Image } = images.pin(specOf(`image: '${IMAGE}'`), deployed('old')).TaskTemplate.ContainerSpec
  return [Image.split('@')[1]!, ...warnings]
}

test('with --with-registry-auth a private tag is resolved with the login; a failure is reported', async (t) => {
  const registry = (headers: Headers): object => {
    if (userOf(headers) !== 'ann') throw new ApiError('unauthorized', 401)
    return { Descriptor: { digest: 'new' } }
  }
  t.deepEqual(await redeploy(registry, true), ['new'])
  t.regex((await redeploy(registry, false)).join(), /^old,.* a newer image is not deployed: unauthorized$/)
})

test("a deploy that requires digests asks for the stack's login, and names the flag for the user's", async (t) => {
  const queries: unknown[] = []
  const get = async (_path: string, query: unknown) => {
    queries.push(query)
    throw new ApiError('unauthorized', 401)
  }
  const images = new ImageResolver({ get } as unknown as Api, 'always', () => {})
  images.loginStack = 'shop'
  await images.resolveDigest(IMAGE)
  t.deepEqual(queries, [{ stack: 'shop' }])
  t.throws(() => images.requireResolved(projectOf(`services: {a: {image: '${IMAGE}'}}`), '--pull'), {
    message: /omit --pull\. For a private image, add --with-registry-auth$/,
  })
})

test('an image from an earlier pull does not replace the one that a service runs', async (t) => {
  const found = { Descriptor: { digest: 'other' }, Warning: 'why' }
  t.deepEqual(await redeploy(() => ({ ...found, Cached: true }), false), ['old', 'why'])
  t.deepEqual(await redeploy(() => found, false), ['other', 'why'])
})

test('an unchanged service gets the present login, unless there is none or it is a job that runs once', async (t) => {
  const sent = async (keys: string): Promise<unknown[]> => {
    const service = deployed('old', specOf(keys))
    const calls: unknown[] = []
    const post = async (_: string, { query, headers }: { query: object; headers: Headers }) =>
      calls.push(query, userOf(headers))
    await refreshLogin({ get: async () => service, post } as unknown as Api, service)
    return calls
  }
  t.deepEqual(await sent(`image: '${IMAGE}'`), [{ version: 1, onlyRegistryAuth: true }, 'ann'])
  t.deepEqual(await sent('image: b.test/app'), [])
  t.deepEqual(await sent(`image: '${IMAGE}', deploy: {mode: replicated-job}`), [])
})

test('a rollback to an image that is nowhere is refused', async (t) => {
  const rollBack = (digest: string, get: () => Promise<object>): Promise<void> =>
    checkImages({ get } as unknown as Api, 's', planRollback([deployed('new')], [deployed(digest).Spec]), {})
  await t.throwsAsync(
    rollBack('old', async () => ({ Error: 'manifest unknown' })),
    {
      message: /^service s_web: no node has a.test\/app:latest@old, .*: manifest unknown\nNothing was changed/,
    },
  )
  await t.notThrowsAsync(rollBack('old', async () => ({ Error: '' })))
  await t.notThrowsAsync(rollBack('old', () => Promise.reject(new ApiError('page not found', 404))))
})

test('a failed lookup fails a deploy that requires digests; otherwise the services that keep their image are named', async (t) => {
  const p = stackOf(`services: {web: {image: '${IMAGE}'}}`)
  const resolved = async (get: () => Promise<object>) => {
    const images = new ImageResolver({ get, host: 'unix:///shoal.sock' } as unknown as Api, 'always', () => {})
    await images.resolveAll(p, [])
    images.pin(specOf(`image: '${IMAGE}'`), deployed('old'))
    return images
  }
  const found = { Descriptor: { digest: 'new' }, Warning: 'refused' }
  for (const get of [() => Promise.reject(new Error('refused')), async () => ({ ...found, Cached: true })]) {
    const images = await resolved(get)
    t.throws(() => images.requireResolved(p), { message: /refused\nNothing was deployed/ })
    t.regex(images.keptWarning(), /^the old image stays in s_web/)
  }
  const images = await resolved(async () => found)
  t.notThrows(() => images.requireResolved(p))
  t.is(images.keptWarning(), '')
})

test('while a manager is silent, a service gets only a build that is later than its last update', async (t) => {
  const [running, other] = ['a', 'b'].map((digit) => `sha256:${digit.repeat(64)}`)
  const specOf = (Image: string) => ({
    Name: 's_web',
    Labels: { 'com.docker.stack.image': 'app:1' },
    TaskTemplate: { ContainerSpec: { Image } },
  })
  const pinned = async (Unconfirmed?: object): Promise<[string, number]> => {
    const warnings: string[] = []
    const api = { get: async () => ({ Descriptor: { digest: other }, Platforms: [], Unconfirmed }) }
    const images = new ImageResolver(api as never, 'always', (text) => warnings.push(text))
    await images.resolveDigest('app:1')
    const old = { UpdatedAt: '2026-01-02T00:00:00.123456789Z', Spec: specOf(`app:1@${running}`) }
    return [images.pin(specOf('app:1') as never, old as never).TaskTemplate.ContainerSpec.Image, warnings.length]
  }
  t.deepEqual(await pinned({ Node: 'm1', TaggedAt: '2026-01-01T00:00:00Z' }), [`app:1@${running}`, 1])
  t.deepEqual(await pinned({ Node: 'm1', TaggedAt: '2026-01-03T00:00:00Z' }), [`app:1@${other}`, 0])
  t.deepEqual(await pinned(), [`app:1@${other}`, 0])
})
