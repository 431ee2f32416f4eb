import test from 'ava'
import { type DeployRequest, QuotaLimits, SecretSpec, StackQuota } from '#proto'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { deployerOf } from '../../stack-policy/teams.js'
import { annotations, TestStack } from './stack.js'

/** A request of stack s that needs one transaction for each secret. */
const largeRequest = (s: TestStack, secrets = 30): DeployRequest => ({
  ...s.request({ web: { image: 'v1', replicas: 1 } }),
  secrets: Array.from({ length: secrets }, (_, i) =>
    SecretSpec.create({ annotations: annotations(`key${i}`), data: Buffer.from('x') }),
  ),
})

/** A request of stack s2, with one service. */
function smallRequest(s: TestStack): DeployRequest {
  const request = s.request({ web: { image: 'v1', replicas: 1 } })
  request.services[0]!.spec!.annotations = { name: 's2_web', labels: { [STACK_LABEL]: 's2' } }
  return { ...request, stack: 's2' }
}

test("a small deploy is accepted while another stack's large one is being stored", async (t) => {
  const s = await TestStack.create()
  const accepted: string[] = []
  s.store.onCommit(({ events }) => {
    for (const { kind, object, old } of events) if (kind === 'deployment' && !old) accepted.push(object.stack)
  })
  await Promise.all([s.submit(largeRequest(s)), s.submit(smallRequest(s))])
  t.deepEqual(accepted, ['s2', 's'])
  await s.finish()
  for (const name of ['s_web', 's2_web']) t.truthy(s.store.view().byName('service', name))
})

test('simultaneous deploys cannot exceed a shared quota together', async (t) => {
  const s = await TestStack.create()
  const limits = QuotaLimits.create({ replicas: 1 })
  await s.store.update((tx) => tx.create('stackQuota', StackQuota.create({ id: 's*', isShared: true, limits })))
  await Promise.all([s.submit(largeRequest(s)), t.throwsAsync(s.submit(smallRequest(s)), { code: 'quotaExceeded' })])
})

test("the leader refuses a deployer's deploy of more than 2,000 objects", async (t) => {
  const s = await TestStack.create()
  await t.throwsAsync(s.submit({ ...largeRequest(s, 2000), caller: deployerOf('s') }), { code: 'tooManyObjects' })
})
