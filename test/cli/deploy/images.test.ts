import test from 'ava'
import { type Api, ApiError } from '../../../src/cli/api.js'
import { prepareImages } from '../../../src/cli/deploy/images.js'
import type { StackDeploy } from '../../../src/cli/stack/deploy.js'
import { ImageResolver } from '../../../src/cli/stack/images.js'
import { type Service, serviceSpec } from '../../../src/compose/stack/index.js'
import { projectOf } from '../../compose/support.js'

/** A manager that finds the image "published" in a registry, and "built" on a node. */
const api = {
  host: '',
  async get(path: string) {
    const name = /^\/distribution\/(published|built):/.exec(path)?.[1]
    if (!name) throw new ApiError('not found', 404)
    return { Descriptor: { digest: 'sha256:new' }, Built: name === 'built' }
  },
} as unknown as Api

/** A dry run for the service "a". Returns the plan's lines, and the image that it gets. */
async function dryRun(keys: string, { isDeployed = true, build = undefined as boolean | undefined, others = '' } = {}) {
  const project = projectOf(`services: {a: {${keys}}, ${others}}`)
  const spec = serviceSpec(project, 'a', () => ({ id: '', name: '' }))
  const old = { Spec: { ...spec, TaskTemplate: { ContainerSpec: { Image: 'old' } } } } as Service
  const images = new ImageResolver(api, 'always', () => {})
  const context = { leftOutFiles: [], projectFiles: () => project } as unknown
  const run = { api, context, images, flags: { dryRun: true, build } } as StackDeploy
  const { lines } = await prepareImages(
    run,
    project,
    { services: isDeployed ? [old] : [], networks: [], tasks: [] },
    null,
  )
  return { plan: lines.join(), image: images.pin(spec, old).TaskTemplate.ContainerSpec.Image }
}

test('an image with a build section is built, unless a registry has it', async (t) => {
  for (const keys of ['', 'image: built', 'image: unknown', 'image: published, pull_policy: build'])
    t.regex((await dryRun(`build: ., ${keys}`)).plan, /would be built/, keys)
  t.regex((await dryRun('build: ., image: published')).plan, /only with --build/)
  t.regex((await dryRun('build: ., image: published', { build: true })).plan, /would be built/)
  t.is((await dryRun('build: .', { build: false })).plan, '')
})

test('a base service in an inactive profile is built first, unless nothing is built on it', async (t) => {
  const build = 'build: {context: ., additional_contexts: {base: "service:base"}}'
  const others = 'base: {build: ., profiles: [build]}'
  t.is((await dryRun(build, { others })).plan, 'Image p-base: would be built,Image p-a: would be built')
  t.notRegex((await dryRun(`${build}, image: published`, { others })).plan, /p-base/)
})

test('the leader is asked to resolve a kept image', async (t) => {
  const project = projectOf('services: {a: {image: published, pull_policy: missing}}')
  const old = { Spec: serviceSpec(project, 'a', () => ({ id: '', name: '' })) } as Service
  const images = new ImageResolver(api as Api, 'always', () => {})
  const run = { api: images.api, images, flags: { dryRun: true } } as StackDeploy
  await prepareImages(run, project, { services: [old], networks: [], tasks: [] }, null)
  t.deepEqual([images.keepsImage.size, images.isResolvedByLeader], [1, true])
})

test('pull_policy decides whether a service follows its tag in the registry', async (t) => {
  for (const policy of ['always', 'refresh, pull_refresh_after: 1h'])
    t.regex((await dryRun(`image: published, pull_policy: ${policy}`)).image, /sha256:new/)
  for (const policy of ['missing', 'never']) {
    t.is((await dryRun(`image: published, pull_policy: ${policy}`)).image, 'old')
    t.regex((await dryRun(`image: built, pull_policy: ${policy}`)).image, /sha256:new/)
  }
  await t.throwsAsync(dryRun('image: published, pull_policy: never', { isDeployed: false }), {
    message: /compose\.yaml:1.*does not have published/,
  })
})
