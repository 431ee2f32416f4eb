import test from 'ava'
import { type Api, ApiError } from '../../../src/cli/api.js'
import { reportBuiltPlatforms } from '../../../src/cli/stack/built-platforms.js'
import { ImageResolver, type Resolve } from '../../../src/cli/stack/images.js'
import type { ServiceSpecJson } from '../../../src/common/api/service-spec.js'
import { type PlatformJson, pinImage, updatedPlatforms } from '../../../src/common/api/service-updates.js'
import { serviceSpec } from '../../../src/compose/stack/index.js'
import { translateProject } from '../../../src/compose/translate/index.js'
import { projectOf } from '../../compose/support.js'

const DIGEST = `sha256:${'a'.repeat(64)}`
const only = (Architecture: string): PlatformJson[] => [{ Architecture, OS: 'linux' }]

/** A manager of both architectures. The name of an image lists its architectures, such as "amd64-arm64". */
const api = {
  host: '',
  async get(path: string) {
    if (path === '/nodes') return ['x86_64', 'aarch64'].map((name) => ({ Description: { Platform: only(name)[0] } }))
    const name = /^\/distribution\/([\w-]+)/.exec(path)![1]!
    if (name === 'missing') throw new ApiError('not found', 404)
    return {
      Descriptor: { digest: DIGEST },
      Platforms: name.split('-').map((architecture) => ({ os: 'linux', architecture })),
    }
  },
} as unknown as Api

async function deployedPlatforms(keys: string, resolve: Resolve = 'always'): Promise<unknown> {
  const { project } = translateProject(projectOf(`services: {a: {${keys}}}`), {
    nodeAddresses: [],
    unattachableNetworks: [],
  })
  const images = new ImageResolver(api, resolve, () => {})
  await images.resolveAll(project, [])
  const spec = serviceSpec(project, 'a', () => ({ id: '', name: '' }))
  return images.pin(spec, null).TaskTemplate.Placement?.Platforms
}

test('an image that is named by its digest restricts the service to its platforms', async (t) => {
  const image = `arm64@${DIGEST}`
  t.deepEqual(await pinImage(api, image), { image, platforms: only('arm64') })
  t.deepEqual(await deployedPlatforms(`image: '${image}'`), only('arm64'))
  t.is(await deployedPlatforms(`image: '${image}'`, 'never'), undefined)
  for (const other of [`missing@${DIGEST}`, `s390x@${DIGEST}`])
    t.deepEqual(await pinImage(api, other), { image: other, platforms: [] })
})

test("an init container's image restricts the service too", async (t) => {
  t.deepEqual(await deployedPlatforms('image: amd64-arm64, pre_start: [{image: arm64, command: x}]'), only('arm64'))
  t.deepEqual(await deployedPlatforms('image: amd64, pre_start: [{image: missing, command: x}]'), only('amd64'))
})

test('an update of the image sets its platforms, unless the service may rely on an emulator', async (t) => {
  const update = async (Platforms: PlatformJson[], image: string): Promise<unknown> => {
    const spec = { TaskTemplate: { ContainerSpec: { Image: 'old' }, Placement: { Platforms } } } as ServiceSpecJson
    return updatedPlatforms(api, spec, await pinImage(api, image))
  }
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
