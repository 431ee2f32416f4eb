import test from 'ava'
import type { Api } from '../../../src/cli/api.js'
import { updateService } from '../../../src/cli/stack/fallback/update-service.js'
import type { Service, ServiceSpec } from '../../../src/compose/stack/index.js'

const spec = (Image: string, { Replicas = 1, ForceUpdate = 0 } = {}): ServiceSpec => ({
  Name: 'web',
  Labels: {},
  TaskTemplate: { ContainerSpec: { Image }, ForceUpdate },
  Mode: { Replicated: { Replicas } },
})

const old: Service = { ID: 'web', Version: { Index: 1 }, Spec: spec('a:1') }

/** Updates the service to a:2 while the manager has `stored` at a later version. Resolves with what it has accepted. */
async function updateOver(stored: ServiceSpec): Promise<ServiceSpec[]> {
  const accepted: ServiceSpec[] = []
  const api = {
    get: async () => ({ ...old, Version: { Index: 7 }, Spec: stored }),
    async post(_: string, { query, body }: { query: { version: number }; body: ServiceSpec }) {
      if (query.version !== 7) throw new Error('rpc error: code = Unknown desc = update out of sequence')
      accepted.push(body)
      return { Warnings: null }
    },
  } as unknown as Api
  await updateService(api, { old, spec: spec('a:2') })
  return accepted
}

test('a service whose status or replica count has changed since the plan is updated', async (t) => {
  t.deepEqual(await updateOver(old.Spec), [spec('a:2')])
  t.deepEqual(await updateOver(spec('a:1', { Replicas: 0 })), [spec('a:2')])
})

test('a service that was restarted since the plan keeps its counter', async (t) => {
  t.deepEqual(await updateOver(spec('a:1', { ForceUpdate: 1 })), [spec('a:2', { ForceUpdate: 1 })])
})

test('a definition that another command has changed since the plan is not overwritten', async (t) => {
  await t.throwsAsync(updateOver(spec('a:3')), {
    message: /another command has changed it meanwhile \(Image a:1 -> a:3\)/,
  })
})
