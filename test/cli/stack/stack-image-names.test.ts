import test from 'ava'
import { ApiError } from '../../../src/cli/api.js'
import { nameProjectImages } from '../../../src/cli/deploy/images.js'
import { nameStackImages } from '../../../src/cli/stack/build.js'
import type { StackDeploy } from '../../../src/cli/stack/deploy.js'
import { ImageResolver } from '../../../src/cli/stack/images.js'
import type { Project } from '../../../src/compose/index.js'
import { projectOf } from '../../compose/support.js'

/** A deploy through a manager that finds the image "published" in a registry, and those named "loaded" on a node. */
function runAs(Role: string, flags = {}, warnings: string[] = []): StackDeploy {
  const api = {
    async get(path: string) {
      if (path === '/shoal/whoami') return { Role }
      if (!/published|loaded/.test(path)) throw new ApiError('not found', 404)
      return { Descriptor: { digest: 'sha256:1' }, Built: path.includes('loaded'), Stack: 'p' }
    },
  }
  const warn = (text: string): void => void warnings.push(text)
  return { api, flags, warn, images: new ImageResolver(api as never, 'always', warn) } as unknown as StackDeploy
}

async function named(run: StackDeploy, services: string, built: string[] = []): Promise<Project> {
  const record = { Manifest: { Images: built.map((Name) => ({ Name })) } }
  return (await nameProjectImages(run, { project: projectOf(`services: {${services}}`), record } as never)).project
}

const imagesOf = (p: Project): (string | undefined)[] => Object.values(p.services).map(({ image }) => image)

test('what a deployer builds is named after the stack, whatever `image` says', async (t) => {
  for (const [keys, name] of [
    ['', 'stack.shoal/p/a'],
    ['image: app', 'stack.shoal/p/app'],
    ['image: "registry.test:5000/team/app:1"', 'stack.shoal/p/team/app:1'],
    ['image: "stack.shoal/bank/web:2"', 'stack.shoal/p/web:2'],
    ['image: "stack.shoal/p/web:2"', 'stack.shoal/p/web:2'],
    ['image: published, pull_policy: build', 'stack.shoal/p/published'],
  ])
    t.deepEqual(imagesOf(await named(runAs('deployer'), `a: {build: ., ${keys}}`)), [name], keys)
  const warnings: string[] = []
  const tagged = await named(runAs('deployer', {}, warnings), 'a: {build: {context: ., tags: [other]}}')
  t.is(tagged.services.a!.build!.tags, undefined)
  t.regex(warnings.join(), /does not get the names in build.tags/)
  await t.throwsAsync(named(runAs('deployer'), 'a: {build: .}, b: {build: ., image: a}'), {
    message: /both be built as/,
  })
})

test('an image that was pushed or loaded is used as it is, unless the stack has built it', async (t) => {
  const services = 'a: {build: ., image: published}, b: {build: ., image: stack.shoal/p/loaded}'
  const kept = await named(runAs('deployer'), services)
  t.deepEqual(imagesOf(kept), ['published', 'stack.shoal/p/loaded'])
  t.is(kept.services.b!.pull_policy, undefined)
  t.is((await named(runAs('deployer'), services, ['stack.shoal/p/loaded'])).services.b!.pull_policy, 'build')
  t.is(imagesOf(await named(runAs('deployer', { build: true }), services))[0], 'stack.shoal/p/published')
})

test("an admin's deploy keeps the names that a deployer's has given", async (t) => {
  t.deepEqual(imagesOf(await named(runAs('admin'), 'a: {build: .}')), [undefined])
  t.deepEqual(imagesOf(await named(runAs('admin'), 'a: {build: .}', ['stack.shoal/p/a'])), ['stack.shoal/p/a'])
})

test('other services and builds follow a renamed image', async (t) => {
  const p = await named(
    runAs('deployer'),
    `a: {build: ., image: app}, b: {image: "app:latest"}, c: {image: postgres},
     d: {build: {dockerfile_inline: "FROM app\\nADD https://files.test/x /", additional_contexts: {x: "docker-image://app"}}}`,
  )
  t.deepEqual(imagesOf(p), ['stack.shoal/p/app', 'stack.shoal/p/app', 'postgres', 'stack.shoal/p/d'])
  t.deepEqual(p.services.d!.build!.additional_contexts, { app: 'service:a', x: 'service:a' })
})

test('stack deploy renames only the images that it has to build', async (t) => {
  const project = projectOf('services: {a: {build: ., image: app}, b: {build: ., image: published}}')
  const names = async (flags: object): Promise<unknown> =>
    imagesOf(await nameStackImages(runAs('deployer', flags), project, async () => []))
  t.deepEqual(await names({}), ['stack.shoal/p/app', 'published'])
  t.deepEqual(await names({ build: true }), ['stack.shoal/p/app', 'stack.shoal/p/published'])
})
