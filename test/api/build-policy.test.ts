// The limits that a manager gives a deployer's builds.
import { tmpdir } from 'node:os'
import test from 'ava'
import { Caller, UserRole } from '#proto'
import { Scope } from '../../src/api/access/scope.js'
import { deployerOf } from '../../src/api/build-policy.js'
import type { ApiModules } from '../../src/api/index.js'
import { diskUsageAt } from '../../src/common/disk-usage.js'
import { ManagerLab } from '../manager/lab.js'
import { ManagerApi } from './access/kit.js'

test("a build gets the stack's quota and grants, and at most half of the manager", async (t) => {
  const lab = await ManagerLab.create()
  const at = lab.managers[0]!
  const api = await ManagerApi.start(at)
  t.teardown(() => api.close().then(() => lab.close()))
  const facts = { name: 'm1', dataRoot: tmpdir(), resources: { memoryBytes: 8 * 2 ** 30 } }
  const engine = { images: { identify: async (name: string) => (name === 'base' ? { project: 'bank' } : null) } }
  const policyOf = (stack: string) => {
    const cluster = { features: () => at.manager.features, state: () => ({ nodeId: at.identity.nodeId }) }
    const caller = Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['shop', 'pr-*'] })
    return deployerOf(
      { cluster, facts, engine } as unknown as ApiModules,
      new Scope(caller, () => null as never),
    )!.policyOf(stack)
  }
  const plain = await policyOf('shop')
  t.like(plain, { stack: 'shop', memoryBytes: 4 * 2 ** 30, sharedMemoryBytes: 4 * 2 ** 30, nanoCpus: 0 })
  t.true(plain.diskBytes > 0 && plain.diskBytes < 0.6 * (await diskUsageAt(tmpdir())).availableBytes)
  for (const stack of ['bank', 'pr-*']) await t.throwsAsync(policyOf(stack), { code: 'outsideStacks' })

  await api.root.ok('POST', '/shoal/stacks/pr-*/quota', { MemoryBytes: 2 ** 30, NanoCPUs: 5e8 })
  await api.root.ok('POST', '/shoal/stacks/pr-*/grants', { Add: [{ Kind: 'image', Value: 'base' }] })
  t.like(await policyOf('pr-1'), {
    memoryBytes: 2 ** 30,
    nanoCpus: 5e8,
    sharedMemoryBytes: 4 * 2 ** 30,
  })
  await api.root.ok('POST', '/shoal/stacks/bank/grants', { Add: [{ Kind: 'port', Value: '80' }] })
  t.is(await (await policyOf('pr-1')).resolveImage('base'), 'base')
  await t.throwsAsync(plain.resolveImage('base'), { message: /stack allow shop --image/ })
  t.is(await plain.resolveImage('abc123'), 'abc123:latest')

  const { Spec, Version, ID } = await api.root.ok('GET', `/nodes/${at.identity.nodeId}`)
  const label = (Labels: object, version: number) =>
    api.root.ok('POST', `/nodes/${ID}/update?version=${version}`, { ...Spec, Labels })
  await label({ tier: 'web' }, Version.Index)
  await api.root.ok('POST', '/shoal/stacks/shop/quota', { Constraints: ['node.labels.tier==web'] })
  await t.notThrowsAsync(policyOf('shop'))
  await label({}, (await api.root.ok('GET', `/nodes/${ID}`)).Version.Index)
  await t.throwsAsync(policyOf('shop'), { message: /keeps its tasks and builds off manager m1/ })
})
