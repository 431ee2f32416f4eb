// What the routes for images ask a registry, with a model of one.
import test from 'ava'
import fastify from 'fastify'
import { Caller, FindImageResponse, UserRole } from '#proto'
import type { ApiModules } from '../../src/api/index.js'
import { registerDistribution } from '../../src/api/routes/distribution.js'
import { forbidden, notFound, ShoalError } from '../../src/common/index.js'

const NAME = 'registry.test/app:1'
const LOGIN = Buffer.from(JSON.stringify({ username: 'ann', password: 'secret' })).toString('base64url')
/** The IDs of the images in each index, by the index's digest. */
const INDEXES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  old: { amd64: 'a' },
  wider: { amd64: 'a', arm64: 'r' },
  changed: { amd64: 'b' },
}

function get(url: string, { architectures = ['amd64'], caller = null as Caller | null } = {}) {
  const images = {
    async resolveRemote(_: string, { auth }: { auth: { username?: string } }) {
      if (auth.username !== 'ann') throw forbidden('denied', 'authentication required')
      return { descriptor: { digest: 'private' }, platforms: [] }
    },
    async remoteDigest(reference: string) {
      if (reference.includes('public')) return 'public'
      // The authorizer's error for a challenge for basic authentication.
      throw new ShoalError('internal', 'noCredentials', 'no basic auth credentials')
    },
    async describe(reference: string, { platform }: { platform: { architecture: string } }) {
      const index = INDEXES[reference.split('@')[1]!]
      const id = index?.[platform.architecture]
      if (!id) throw notFound(index ? 'noPlatform' : 'manifestUnknown', 'not found')
      return { id, config: platform }
    },
  }
  const features = {
    registries: { credentials: async () => null, ofStack: (stack: string) => (stack === 'shop' ? [LOGIN] : []) },
    stacks: { architectures: () => architectures },
  }
  const cluster = {
    features: () => features,
    nodeProxy: () => ({ queryImage: async () => FindImageResponse.create() }),
  }
  const app = fastify()
  app.addHook('onRequest', async (request) => void Object.assign(request, { caller }))
  registerDistribution(app, { engine: { images }, cluster } as unknown as ApiModules)
  return app.inject(url).then((response) => response.json())
}

test("a private tag is resolved with a stack's stored login, for those who may deploy that stack", async (t) => {
  const path = `/distribution/${NAME}/json`
  t.like(await get(`${path}?stack=shop`), { Descriptor: { digest: 'private' }, Private: true })
  t.like(await get('/distribution/registry.test/public:1/json?stack=shop'), { Private: false })
  for (const query of ['', '?stack=blog']) t.like(await get(path + query), { message: 'authentication required' })
  const caller = Caller.create({ user: 'bob', role: UserRole.DEPLOYER, stacks: ['blog'] })
  t.regex((await get(`${path}?stack=shop`, { caller })).message, /bob.*shop/)
})

test("two digests are the same image if they are for each of the cluster's architectures", async (t) => {
  const compare = (digest: string, architectures = ['amd64'], name = NAME) =>
    get(`/shoal/stacks/shop/image?reference=${NAME}@old&sameAs=${name}@${digest}`, { architectures })
  t.like(await compare('wider'), { IsSame: true })
  t.like(await compare('wider', ['amd64', 'arm64']), { IsSame: false })
  t.like(await compare('wider', ['s390x']), { IsSame: false })
  t.like(await compare('changed'), { IsSame: false })
  t.like(await compare('deleted'), { IsSame: false })
  t.regex((await compare('old', ['amd64'], 'other.test/app:1')).message, /give another digest of the same name/)
})
