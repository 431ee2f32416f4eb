// What registries and the proxies before them do that the specification does not say, and what an engine makes of it.
import test, { type ExecutionContext } from 'ava'
import { parseChallenges } from '../../src/common/registry-auth.js'
import { Authorizer, type AuthorizerOptions } from '../../src/runtime/registry/authorizer.js'
import { statusError } from '../../src/runtime/registry/errors.js'
import { MEDIA, mediaTypeOf, parseManifest } from '../../src/runtime/registry/media-types.js'
import { isTransient, retryAfterOf } from '../../src/runtime/registry/retry.js'
import { Transport } from '../../src/runtime/registry/transport.js'
import { type Habits, type MockExchange, startMockRegistry } from '../support/mock-registry.js'
import { importTar, newHost, noise, tarOf } from './image-kit.js'

const JOE = { username: 'joe', password: 'secret' }

/** The authorizer for r.example, whose token service answers by `ask`. */
function authorizerFor(auth: AuthorizerOptions['auth'], ask: AuthorizerOptions['ask']): Authorizer {
  const place = (realm: string): string => realm
  const authorizer = new Authorizer({ auth, host: 'r.example', now: () => 0, trusts: async () => true, place, ask })
  authorizer.expect('Bearer realm="https://r.example/token"')
  return authorizer
}

test('a registry whose port cannot be is refused in plain words', async (t) => {
  const transport = new Transport('localhost:70000', undefined, { insecureRegistries: [], now: () => 0 } as never)
  await t.throwsAsync(transport.send({ method: 'GET', path: '/v2/', expect: [200], scope: '' }), {
    message: /port must be at most 65535/,
  })
})

test('challenges are read in every form that registries give them', (t) => {
  const kinds = (...headers: string[]): string[] => parseChallenges(headers).map((c) => c.scheme)
  t.deepEqual(kinds('Basic'), ['basic'])
  t.deepEqual(kinds('basic realm=registry'), ['basic'])
  t.deepEqual(kinds('Negotiate, Basic realm="Sonatype Nexus Repository Manager"'), ['basic'])
  t.deepEqual(kinds('Negotiate', 'NTLM', 'Basic realm="x"'), ['basic'])
  t.deepEqual(kinds('Bearer realm="https://a/t",service="s, with a comma", Basic realm="b"'), ['bearer', 'basic'])
  const [hub] = parseChallenges('Bearer realm="https://auth/token", service=hub ,scope="repository:a/b:pull,push"')
  t.deepEqual(hub?.parameters, { realm: 'https://auth/token', service: 'hub', scope: 'repository:a/b:pull,push' })
})

test('a manifest is what it says, or what it names, where a web server calls it a text', (t) => {
  const descriptor = (mediaType: string) => ({ mediaType, digest: `sha256:${'a'.repeat(64)}`, size: 1 })
  const of = (document: object, header: string): string =>
    mediaTypeOf(parseManifest(Buffer.from(JSON.stringify({ schemaVersion: 2, ...document })), header), header)
  const docker = { config: descriptor(MEDIA.dockerConfig), layers: [] }
  const oci = { config: descriptor(MEDIA.ociConfig), layers: [] }
  for (const header of ['', 'text/plain; charset=utf-8', 'application/json', 'application/octet-stream']) {
    t.is(of(docker, header), MEDIA.dockerManifest, header)
    t.is(of(oci, header), MEDIA.ociManifest, header)
    t.is(of({ manifests: [descriptor(MEDIA.dockerManifest)] }, header), MEDIA.dockerList, header)
    t.is(of({ manifests: [] }, header), MEDIA.ociIndex, header)
  }
  t.is(of(oci, `${MEDIA.ociManifest}; charset=utf-8`), MEDIA.ociManifest)
  t.is(of({ ...oci, mediaType: MEDIA.dockerManifest }, 'text/plain'), MEDIA.dockerManifest)
  // Two engines would run two images of one digest (CVE-2021-41190).
  t.throws(() => of({ ...oci, manifests: [] }, MEDIA.ociIndex), { message: /is both an image and an index/ })
  t.throws(() => of({ manifests: [], mediaType: MEDIA.ociManifest }, ''), { message: /does not match its media type/ })
})

test('what is limited by the hour is pulls: the manifest of a push is sent again', (t) => {
  const refused = (method: string): boolean => isTransient(statusError(method, 'https://r/v2/x/manifests/1', 429, '{}'))
  t.deepEqual(['GET', 'HEAD', 'PUT'].map(refused), [false, false, true])
})

test('a token service of the registry that calls itself http:// is asked by https://, another one gets no password', async (t) => {
  const asked: string[] = []
  const authorizer = new Authorizer({
    auth: JOE,
    host: 'harbor.example',
    now: () => 0,
    trusts: async (realm) => realm.protocol === 'https:',
    place: (realm) => (realm.startsWith('http://harbor.example/') ? realm.replace('http:', 'https:') : realm),
    ask: async (_, url) => {
      asked.push(url.split('?')[0]!)
      return { status: 200, text: '{"token":"t","expires_in":"3600"}' }
    },
  })
  const realm = (host: string) => `Bearer realm="http://${host}/service/token",service="harbor-registry"`
  authorizer.expect(realm('harbor.example'))
  t.is(await authorizer.header('repository:a:pull'), 'Bearer t')
  authorizer.expect(realm('other.example'))
  await t.throwsAsync(authorizer.header('repository:b:pull'), { message: /requests the password in cleartext/ })
  t.deepEqual(asked, ['https://harbor.example/service/token'])
})

test('a token that is refused is renewed, also without a word, and for what the registry names then', async (t) => {
  const asked: string[] = []
  const scope = 'repository:app:pull'
  const authorizer = authorizerFor(JOE, async (_, url) => {
    asked.push(new URL(url).searchParams.getAll('scope').join(' '))
    return { status: 200, text: `{"token":"${asked.length}"}` }
  })
  const refused = { method: 'GET', url: 'https://r.example/v2/', scope, body: '', isLogin: false, challenge: undefined }
  const first = await authorizer.header(scope)
  const second = await authorizer.answer({ ...refused, shown: first })
  t.is(second, 'Bearer 2')
  // Behind a proxy that rewrites paths.
  const challenge = 'Bearer realm="https://r.example/token",scope="repository:mirror/app:pull"'
  t.is(await authorizer.answer({ ...refused, challenge, shown: second }), 'Bearer 3')
  t.deepEqual(asked, [scope, scope, `${scope} repository:mirror/app:pull`])
  await t.throwsAsync(authorizer.answer({ ...refused, shown: null }), { message: /authentication required/ })
})

test('a token service that is asked too often is believed when it names a time, as a date too', async (t) => {
  const retryAfter = new Date(3000).toUTCString()
  const authorizer = authorizerFor(undefined, async () => ({ status: 429, text: '{}', retryAfter }))
  const failure = await t.throwsAsync(authorizer.header('repository:app:pull'))
  t.is(retryAfterOf(failure), 3000)
  t.true(isTransient(failure))
})

/** An image of one small layer goes to a registry with these habits, and comes back to another host. */
async function roundTrip(t: ExecutionContext, habits: Habits): Promise<void> {
  const registry = await startMockRegistry(t, habits)
  const [from, to] = [await newHost(t), await newHost(t)]
  const name = `${registry.host}/team/app`
  const made = await importTar(from, tarOf([{ name: 'data', data: noise(5000) }]), name)
  await from.images.push(name, { auth: JOE })
  t.is((await to.images.pull(name, { auth: JOE })).id, made.id)
  // What came here can go on from here.
  await to.images.tag(name, `${name}:2`)
  await to.images.push(`${name}:2`, { auth: JOE })
}
const answer = ({ response }: MockExchange, status: number, headers = {}, body = ''): true => {
  response.writeHead(status, headers).end(body)
  return true
}

const HABITS: Readonly<Record<string, Habits>> = {
  'cannot look for blobs': { before: (x) => x.request.method === 'HEAD' && answer(x, 501) },
  'moves its token service': {
    login: 'token',
    before: (x) =>
      x.url.pathname === '/token' &&
      !x.url.searchParams.has('moved') &&
      answer(x, 301, { location: `${x.url}&moved=1` }),
  },
  'compresses what it passes on unless told not to': {
    before: (x) =>
      x.request.method === 'GET' &&
      x.url.pathname.includes('/blobs/') &&
      x.request.headers['accept-encoding'] !== 'identity' &&
      answer(x, 200, { 'content-encoding': 'gzip' }, 'other bytes'),
  },
  'answers its first question with an error': { before: (x) => x.url.pathname === '/v2/' && answer(x, 404) },
}
for (const [habit, habits] of Object.entries(HABITS))
  test(`images go to a registry that ${habit}, and come back`, (t) => roundTrip(t, habits))

test('where a mount is refused outright the layer is sent', async (t) => {
  let refused = 0
  const registry = await startMockRegistry(t, {
    before: (x) => x.url.searchParams.has('mount') && ++refused > 0 && answer(x, 405),
  })
  const host = await newHost(t)
  await importTar(host, tarOf([{ name: 'data', data: noise(5000) }]), `${registry.host}/one`)
  await host.images.push(`${registry.host}/one`, {})
  for (const digest of registry.blobs.keys()) registry.hide(digest)
  await host.images.tag(`${registry.host}/one`, `${registry.host}/two`)
  await host.images.push(`${registry.host}/two`, {})
  t.is(refused, 1)
  t.is(registry.log.filter((l) => l.startsWith('PUT /v2/two/blobs/')).length, 2)
})

test('the next page of tags may be named by http:// behind a proxy, and by a path', async (t) => {
  const registry = await startMockRegistry(t, {
    before: ({ url, response }) => {
      if (!url.pathname.endsWith('/tags/list')) return false
      const isFirst = !url.searchParams.has('last')
      response.setHeader('link', isFirst ? '</v2/team/app/tags/list?last=a&n=1>; rel="next"' : '')
      response.end(JSON.stringify({ tags: [isFirst ? 'a' : 'b'] }))
      return true
    },
  })
  const host = await newHost(t)
  const name = `${registry.host}/team/app`
  for (const tag of ['a', 'b']) {
    await importTar(host, tarOf([{ name: tag }]), `${name}:${tag}`)
    await host.images.push(`${name}:${tag}`, {})
  }
  const fresh = await newHost(t)
  await fresh.images.pull(name, { allTags: true })
  t.deepEqual((await fresh.images.list()).flatMap((i) => i.repoTags).sort(), [`${name}:a`, `${name}:b`])
})
