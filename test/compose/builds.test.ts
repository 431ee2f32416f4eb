import test from 'ava'
import type { Api } from '../../src/cli/api.js'
import { buildContexts, inBuildOrder } from '../../src/cli/compose/images.js'
import { projectOf } from './support.js'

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
