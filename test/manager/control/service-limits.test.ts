import test from 'ava'
import { EndpointSpec, ObjectKind, PortConfig, ServiceMode, type ServiceSpec } from '#proto'
import { ControlLab, named, spec } from './lab.js'

const replicated = (name: string, replicas: number, env: string[] = []): ServiceSpec =>
  spec({ annotations: named(name), mode: ServiceMode.create({ replicated: { replicas } }) }, { env })
const job = (totalCompletions: number, maxConcurrent: number): ServiceSpec =>
  spec({ mode: ServiceMode.create({ replicatedJob: { totalCompletions, maxConcurrent } }) })

test('what is past a limit is refused with the value, the limit and the remedy', async (t) => {
  const lab = await ControlLab.create()
  const ports = Array.from({ length: 20_000 }, (_, i) => PortConfig.create({ targetPort: i + 1, publishedPort: i + 1 }))
  for (const [given, message] of [
    [replicated('web', 100_001), /^100,001 replicas are more than the limit of 100,000 for one service: ask for fewer/],
    [job(1e9, 1), /^1,000,000,000 completions are more than the limit of 100,000/],
    [job(1, 1e6), /^1,000,000 concurrent tasks are more than the limit of 100,000/],
    [spec({ endpoint: EndpointSpec.create({ ports }) }), /^20,000 published ports are more than the limit of 16,384/],
    [replicated('web', 10_000, [`A=${'a'.repeat(50_000)}`]), /take 478 MiB, more than the limit of 256 MiB.*configs$/],
  ] as const)
    await t.throwsAsync(lab.service(given), { code: 'limitExceeded', message })
  t.deepEqual(await lab.list(ObjectKind.KIND_SERVICE), [])
})

test('all services together have a limit, and a removed one does not count', async (t) => {
  const lab = await ControlLab.create()
  const first = await lab.service(replicated('a', 100_000))
  await lab.service(replicated('b', 100_000))
  const last = await lab.service(replicated('c', 50_000))
  const scale = () => lab.update(ObjectKind.KIND_SERVICE, last.id, { service: replicated('c', 50_001) })
  await t.throwsAsync(scale, { message: /^the cluster would have 250,001 tasks, more than the limit of 250,000: / })
  await lab.remove(ObjectKind.KIND_SERVICE, first.id)
  await scale()
  t.is(lab.store.view().requestedTasks(), 150_001)
})

test('a service of an earlier version above the limit can be scaled down and removed, but not scaled up', async (t) => {
  const lab = await ControlLab.create()
  const { id } = await lab.service(replicated('web', 1))
  await lab.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, spec: replicated('web', 1e9) }))
  const scale = (replicas: number) => lab.update(ObjectKind.KIND_SERVICE, id, { service: replicated('web', replicas) })
  await t.throwsAsync(scale(2e9), { code: 'limitExceeded' })
  await scale(500_000)
  await scale(3)
  await t.throwsAsync(lab.update(ObjectKind.KIND_SERVICE, id, { service: replicated('web', 3) }, { rollback: true }), {
    code: 'limitExceeded',
  })
  await lab.remove(ObjectKind.KIND_SERVICE, id)
  t.is(lab.store.view().requestedTasks(), 0)
})
