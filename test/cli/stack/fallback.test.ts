// When the command runs a deploy itself, and what its rollback leaves alone.
import test from 'ava'
import type { Api } from '../../../src/cli/api.js'
import { canSubmitDeployment, listDeployments } from '../../../src/cli/stack/capabilities.js'
import { OwnChanges } from '../../../src/cli/stack/fallback/own-changes.js'
import { undo } from '../../../src/cli/stack/fallback/rollback.js'
import { ApiError } from '../../../src/common/api/engine-client.js'
import type { Service, ServiceSpec } from '../../../src/compose/stack/index.js'

const UNKNOWN = new ApiError('page not found', 404)

const daemon = (answer: object, Name = 'shoald', Version = '0.4.0'): Api =>
  ({
    async get(path: string): Promise<object> {
      if (path === '/version') return { Components: [{ Name, Version }] }
      if (answer instanceof Error) throw answer
      return answer
    },
  }) as Api

test('only dockerd has no deployments', async (t) => {
  t.is(await listDeployments(daemon(UNKNOWN, 'Engine'), 's'), null)
  t.is(await listDeployments(daemon(new ApiError('no', 404), 'Engine', '28.0.0'), 's'), null)
  for (const status of [403, 404, 409])
    await t.throwsAsync(listDeployments(daemon(new ApiError('no', status)), 's'), { message: 'no' })
})

test('behind a proxy that refuses deployments, the command names the path to allow, if the user may deploy', async (t) => {
  const refusal = new ApiError('no', 403)
  const submits = (post: () => Promise<void>) => canSubmitDeployment(Object.assign(daemon(refusal), { post }), 's')
  await t.throwsAsync(
    submits(() => Promise.reject(refusal)),
    { message: 'no\nNothing was changed.' },
  )
  await t.throwsAsync(
    submits(async () => {}),
    { message: /deployments is refused .*allow that path/ },
  )
})

const spec = (Image: string, Replicas = 1): ServiceSpec =>
  ({
    Name: 'web',
    Labels: {},
    Mode: { Replicated: { Replicas } },
    TaskTemplate: { ContainerSpec: { Image } },
  }) as ServiceSpec

/** Updates a service from v1 to v2, and rolls that back after `change`. Returns its image, and any error. */
async function rolledBackAfter(change: Partial<Service>): Promise<string> {
  let service: Service = { ID: 'id', Version: { Index: 1 }, Spec: spec('v1') }
  const engine = {
    get: async (path: string) => (path === '/services' ? [service] : service),
    post: async (_: string, { body }: { body: ServiceSpec }) => {
      service = { ...service, Spec: body, PreviousSpec: service.Spec }
    },
  }
  const api = new OwnChanges(engine as unknown as Api, 's')
  api.add('web', service)
  await api.post('/services/id/update', { body: spec('v2') })
  service = { ...service, ...change }
  const modules = { api, watch: { until: async () => {} }, progress: { report: () => {} } }
  const error = await undo(modules as never, [{ what: 'web', id: 'id', spec: spec('v1') }]).catch(
    (e: Error) => `: ${e.message}`,
  )
  return `${service.Spec.TaskTemplate.ContainerSpec.Image}${error ?? ''}`
}

test('the rollback in the command does not overwrite a newer deploy', async (t) => {
  const UpdateStatus = { State: 'rollback_completed' }
  for (const change of [{}, { Spec: spec('v2', 5) }, { Spec: spec('v1'), UpdateStatus }])
    t.is(await rolledBackAfter(change), 'v1')
  for (const change of [{ Spec: spec('v3') }, { Spec: spec('v3'), UpdateStatus }])
    t.is(await rolledBackAfter(change), 'v3: another command has changed service web meanwhile')
  t.regex(await rolledBackAfter({ ID: 'recreated' }), /^v2: another command/)
})
