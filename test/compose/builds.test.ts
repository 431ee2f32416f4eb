import test from 'ava'
import type { Api } from '../../src/cli/api.js'
import { buildContexts, buildSecrets, inBuildOrder } from '../../src/cli/compose/build.js'
import { withSinglePlatform } from '../../src/cli/compose/images.js'
import { selectServices, withBaseServices, withoutUnused } from '../../src/compose/index.js'
import { loadCase, projectOf } from './support.js'

test('a service is built after those that it depends on, and otherwise in the order of the file', (t) => {
  const p = projectOf(`services:
  z: {build: .}
  app: {build: ., depends_on: [db]}
  db: {image: db, depends_on: [base]}
  base: {build: .}`)
  t.deepEqual(inBuildOrder(p, ['z', 'app', 'base']), ['z', 'base', 'app'])
  t.deepEqual(inBuildOrder(p, ['app']), ['app'])
})

const WITH_CONTEXT = `services:
  base: {build: ., depends_on: [app]}
  app: {build: {context: ., additional_contexts: {parent: "service:base"}}}`

test('a build context takes precedence over a dependency in the other direction', (t) => {
  t.deepEqual(inBuildOrder(projectOf(WITH_CONTEXT), ['base', 'app']), ['base', 'app'])
})

test("a build that pulls gets another service's image by its ID", async (t) => {
  const api = { get: async () => ({ Id: 'sha256:1' }) } as unknown as Api
  const contexts = { parent: 'service:base', other: 'docker-image://other' }
  const values = (pulls: boolean) => buildContexts(api, projectOf(WITH_CONTEXT), contexts, pulls)
  t.deepEqual(await values(true), ['parent=docker-image://sha256:1', 'other=docker-image://other'])
  t.deepEqual(await values(false), ['parent=docker-image://p-base', 'other=docker-image://other'])
})

const WITH_BASES = `services:
  app: {build: {context: ., additional_contexts: {a: "service:middle", b: "service:pulled"}}}
  middle: {build: {context: ., additional_contexts: {a: "service:base"}}}
  base: {image: named, build: {context: ., secrets: [token]}, profiles: [build], depends_on: [other]}
  pulled: {image: library, profiles: [build]}
  other: {build: .}
secrets: {token: {file: token.txt}}`

test('a build gets its base services with their secrets, whatever the selection and the profiles', (t) => {
  const p = withBaseServices(withoutUnused(selectServices(projectOf(WITH_BASES), ['app'])))
  t.deepEqual(inBuildOrder(p, Object.keys(p.services)), ['base', 'middle', 'app'])
  t.deepEqual(Object.keys(p.secrets), ['token'])
  t.false('base' in withBaseServices(projectOf(WITH_BASES), ['other']).services)
})

test('a context gets the image name of a service whose profile is not active', async (t) => {
  const values = await buildContexts({} as Api, projectOf(WITH_BASES), { b: 'service:pulled' }, false)
  t.deepEqual(values, ['b=docker-image://library'])
})

test('a context that names no service is refused', (t) => {
  t.throws(() => projectOf('services: {app: {build: {context: ., additional_contexts: {a: "service:typo"}}}}'), {
    message: /additional_contexts.*undefined service "typo"/,
  })
})

test("a build's secrets come from .env and files, and one whose variable is not set is empty", (t) => {
  const file = `services:
  app: {build: {context: ., secrets: [{source: set, target: token}, unset, file]}}
  other: {build: {context: ., secrets: [external]}}
secrets: {set: {environment: SET}, unset: {environment: UNSET}, file: {file: "/a,b"}, external: {external: true}}`
  const files = new Map(Object.entries({ 'compose.yaml': file, '.env': 'SET=value' }))
  const p = loadCase({ name: 'secrets', args: [], env: {}, files })
  const warnings: string[] = []
  t.deepEqual(
    buildSecrets(p, 'app', (text) => warnings.push(text)),
    {
      values: ['id=token,env=SET', 'id=unset,env=UNSET', 'id=file,"src=/a,b"'],
      variables: { SET: 'value', UNSET: '' },
    },
  )
  t.regex(warnings.join('\n'), /^[^\n]*UNSET is not set[^\n]*$/)
  t.throws(() => buildSecrets(p, 'other', () => {}), { message: /cannot read the external secret external/ })
})

test('up leaves the choice among several platforms to the service or the engine, and keeps a single one', (t) => {
  const { services } = withSinglePlatform(
    projectOf(`services:
  several: {build: {context: ., platforms: [linux/amd64, linux/arm64]}}
  single: {build: {context: ., platforms: [linux/arm64]}}`),
  )
  t.deepEqual([services.several!.build!.platforms, services.single!.build!.platforms], [[], ['linux/arm64']])
})
