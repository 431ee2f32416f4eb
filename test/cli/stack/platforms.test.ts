import test from 'ava'
import { type Api, ApiError } from '../../../src/cli/api.js'
import { reportBuiltPlatforms } from '../../../src/cli/stack/built-platforms.js'
import { ImageResolver, type Resolve } from '../../../src/cli/stack/images.js'
import { servicePlatforms } from '../../../src/common/api/service-platforms.js'
import { type PlatformJson, pinImage } from '../../../src/common/api/service-updates.js'
import { type Service, type ServiceSpec, serviceSpec } from '../../../src/compose/stack/index.js'
import { differences } from '../../../src/compose/stack/spec-diff.js'
import { translateProject } from '../../../src/compose/translate/index.js'
import { projectOf } from '../../compose/support.js'

const DIGEST = `sha256:${'a'.repeat(64)}`
const ON_AMD64 = 'node.platform.arch==amd64'
const only = (Architecture: string): PlatformJson[] => [{ Architecture, OS: 'linux' }]

/** A manager of both architectures. The name of an image lists its architectures, such as "amd64-arm64". */
const api = {
  host: '',
  async get(path: string, query: { constraint: string[] }) {
    if (path.startsWith('/shoal/stacks/'))
      return { NodeIDs: ['amd64', 'arm64'].filter((id) => query.constraint.every((text) => text.endsWith(id))) }
    if (path === '/nodes') return ['x86_64', 'aarch64'].map((name) => ({ Description: { Platform: only(name)[0] } }))
    const name = /^\/distribution\/([\w-]+)/.exec(path)![1]!
    if (name === 'missing') throw new ApiError('not found', 404)
    return {
      Descriptor: { digest: DIGEST },
      Platforms: name.split('-').map((architecture) => ({ os: 'linux', architecture })),
    }
  },
} as unknown as Api

async function deploy(keys: string, resolve: Resolve = 'always', before?: ServiceSpec): Promise<ServiceSpec> {
  const old = before ? ({ Spec: before } as Service) : null
  const { project } = translateProject(projectOf(`services: {a: {${keys}}}`), {
    nodeAddresses: [],
    unattachableNetworks: [],
  })
  const images = new ImageResolver(api, resolve, () => {})
  await images.resolveAll(project, old ? [old] : [])
  const spec = serviceSpec(project, 'a', () => ({ id: '', name: '' }))
  return images.pin(spec, old)
}

const deployedPlatforms = async (...args: Parameters<typeof deploy>): Promise<unknown> =>
  (await deploy(...args)).TaskTemplate.Placement?.Platforms

const platformsFor = async (image: string, Placement = {}, oldImage?: string): Promise<unknown> =>
  servicePlatforms(api, { TaskTemplate: { Placement } }, { ...(await pinImage(api, image)), oldImage })

test('an image that is named by its digest restricts the service to its platforms', async (t) => {
  const image = `arm64@${DIGEST}`
  t.deepEqual(await platformsFor(image), only('arm64'))
  t.deepEqual(await deployedPlatforms(`image: '${image}'`), only('arm64'))
  t.is(await deployedPlatforms(`image: '${image}'`, 'never'), undefined)
  t.is(await platformsFor(`missing@${DIGEST}`), null)
})

test('a digest that is constrained to nodes of another architecture is left to their emulator', async (t) => {
  const image = `arm64@${DIGEST}`
  t.is(await platformsFor(image, { Constraints: [ON_AMD64] }), null)
  t.is(await platformsFor('arm64', { Constraints: [ON_AMD64] }, 'old'), null)
  const keys = `image: '${image}', deploy: {placement: {constraints: [${ON_AMD64}]}}`
  for (const before of [undefined, await deploy(`image: '${image}'`)])
    t.deepEqual(await deployedPlatforms(keys, 'always', before), [])
})

test('a service without platforms gets none while one of its nodes emulates the image', async (t) => {
  const withEmulator = (name: string) =>
    ({
      get: async (path: string, query: { constraint: string[] }) => ({
        ...(await api.get<object>(path, query)),
        EmulatedArchitectures: query?.constraint?.includes(ON_AMD64) ? [name] : [],
      }),
    }) as unknown as Api
  const byDigest = { image: `arm64@${DIGEST}`, platforms: [] }
  const update = { ...byDigest, platforms: only('arm64'), oldImage: 'old' }
  for (const image of [byDigest, update]) {
    t.is(await servicePlatforms(withEmulator('arm64'), {}, image), null)
    t.deepEqual(await servicePlatforms(withEmulator('riscv64'), {}, image), only('arm64'))
  }
})

test('a stack that was deployed without platforms is unchanged in the next deploy', async (t) => {
  const keys = `image: 'amd64-arm64@${DIGEST}', pre_start: [{image: arm64, command: x}]`
  const before = await deploy(keys, 'never')
  t.deepEqual(differences(before, await deploy(keys, 'always', before)), [])
})

test("an init container's image restricts the service too", async (t) => {
  t.deepEqual(await deployedPlatforms('image: amd64-arm64, pre_start: [{image: arm64, command: x}]'), only('arm64'))
  t.deepEqual(await deployedPlatforms('image: amd64, pre_start: [{image: missing, command: x}]'), only('amd64'))
})

test('an update of the image sets its platforms, unless the service may rely on an emulator', async (t) => {
  const update = (Platforms: PlatformJson[], image: string) => platformsFor(image, { Platforms }, 'old')
  t.deepEqual(await update([], 'arm64'), only('arm64'))
  t.deepEqual(await update(only('amd64'), `arm64@${DIGEST}`), only('arm64'))
  t.is(await update([], 's390x'), null)
  t.is(await update(only('amd64'), 'missing'), null)
})

test('a build names its platforms, and the nodes that it leaves out unless the file has chosen so', async (t) => {
  const output = async (image: string, keys = ''): Promise<string> => {
    const lines: string[] = []
    const print = (line: string): void => void lines.push(line)
    const images = new ImageResolver(api, 'always', print)
    await images.resolveDigest(image)
    await reportBuiltPlatforms(images, projectOf(`services: {a: {build: ., image: ${image}, ${keys}}}`), 'a', {
      report: print,
    })
    return lines.join('\n')
  }
  t.is(await output('amd64-arm64'), 'Image amd64-arm64 for linux/amd64, linux/arm64')
  t.regex(await output('amd64'), /a cannot run on the node with linux\/arm64: .* \[linux\/amd64, linux\/arm64\]$/)
  t.is(await output('amd64', 'platform: linux/amd64'), 'Image amd64 for linux/amd64')
})
