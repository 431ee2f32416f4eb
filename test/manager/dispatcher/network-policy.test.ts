// The setting --deny-egress, its grants, and the network policy that nodes get.
import test from 'ava'
import {
  AccessState,
  AnySpec,
  ClusterSpec,
  NetworkPolicy,
  RootCA,
  Service,
  ServiceSpec,
  UpdateGrantsRequest,
  UpdateRequest,
  User,
  UserRole,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { ClusterControl } from '../../../src/manager/control/clusters.js'
import { networkPolicyOf } from '../../../src/manager/dispatcher/network-policy.js'
import { allowListWarnings } from '../../../src/manager/gateway/allow-warnings.js'
import { keepsMetadataAccess, parseDeniedEgress, withFormerAdmins } from '../../../src/manager/objects/index.js'
import { updateGrants } from '../../../src/manager/stack-policy/grants.js'
import { DispatcherFixture, description, type FakeCall, task } from './fixture.js'

const service = (name: string, labels: Record<string, string>, author = ''): Service =>
  Service.create({ id: name, author, spec: ServiceSpec.create({ annotations: { name, labels } }) })

const site = (allow: string): Service =>
  service('site', { 'shoal.domain': 'a.internal:80', 'shoal.domain.allow': allow })

const lastPolicy = async (call: FakeCall): Promise<NetworkPolicy | undefined> =>
  (await call.take()).flatMap((message) => message.session?.networkPolicy ?? []).at(-1)

test('ranges are stored in one form, and invalid ones are refused by value', (t) => {
  const { ranges } = parseDeniedEgress({ ranges: [' Metadata', '192.0.2.1', '192.0.2.1/32', '2001:DB8:0::/32'] })
  t.deepEqual(ranges, ['metadata', '192.0.2.1/32', '2001:db8::/32'])
  for (const text of [
    '',
    'off',
    'a.example',
    '192.0.2.1/24',
    '192.0.2.0/33',
    '192.0.2.0/',
    '::ffff:192.0.2.1',
    'fe80::1%eth0',
  ])
    t.throws(() => parseDeniedEgress({ ranges: [text] }), {
      message: (m) => m.includes(`"${text}": give an IP address`),
    })
  t.throws(() => parseDeniedEgress({ ranges: Array(257).fill('metadata') }), { message: /can have 256/ })
})

test('--deny-egress outlasts an update without it, and reaches nodes with its grants', async (t) => {
  // A cluster that an older version has stored has no such field.
  const d = await DispatcherFixture.create(1, { spec: ClusterSpec.decode(new Uint8Array()), rootCa: RootCA.create() })
  const update = async (ranges: string[] | null): Promise<void> => {
    const { id, meta } = d.store.view().cluster()!
    const spec = AnySpec.create({ cluster: ClusterSpec.create({ deniedEgress: ranges && { ranges } }) })
    const control = new ClusterControl(d.store, d.clock, null)
    await control.update(UpdateRequest.create({ id, version: meta!.version, spec }))
    await d.settle()
  }
  const call = d.connect(0, { description: { ...description(0), features: [...FEATURES] } })
  await d.settle()
  t.deepEqual(await lastPolicy(call), NetworkPolicy.create())
  await update(['192.0.2.0/24'])
  await update(null)
  t.deepEqual((await lastPolicy(call))?.deniedEgress, ['192.0.2.0/24'])
  const request = UpdateGrantsRequest.create({ stack: 'pr-*', add: [{ kind: 'egress', value: '192.0.2.7' }] })
  await d.write([(tx) => void updateGrants(tx, request)])
  await d.settle()
  t.deepEqual((await lastPolicy(call))?.egressGrants, [{ stack: 'pr-*', ranges: ['192.0.2.7/32'] }])
  await update([])
  t.deepEqual(await lastPolicy(call), NetworkPolicy.create())
})

test('a node learns of access rules before it gets the task, and of their removal', async (t) => {
  const d = await DispatcherFixture.create(1)
  const call = d.connect(0)
  await d.settle()
  await call.take()
  await d.write([(tx) => tx.create('service', site('192.0.2.0/24')), (tx) => tx.create('task', task('t', 0))])
  await d.settle()
  const [first, second] = await call.take()
  t.deepEqual(first?.session?.networkPolicy?.restrictedServiceIds, ['site'])
  t.truthy(second?.assignments)
  await d.write([(tx) => tx.update('service', { ...tx.get('service', 'site')!, spec: service('site', {}).spec })])
  await d.settle()
  t.deepEqual((await lastPolicy(call))?.restrictedServiceIds, [])
})

test('the stacks of deployers are isolated, also after the user was removed', async (t) => {
  const users = [
    User.create({ name: 'ci', role: UserRole.DEPLOYER, stacks: ['pr-*'] }),
    User.create({ name: 'guest', role: UserRole.VIEWER, stacks: ['viewed'] }),
    User.create({ name: 'ops', role: UserRole.ADMIN }),
  ]
  const d = await DispatcherFixture.create(0, { access: AccessState.create({ users }) })
  await d.add(
    'service',
    ['', 'ops', 'removed'].map((author) => service(`s${author}`, { [STACK_LABEL]: `by-${author}` }, author)),
  )
  t.deepEqual(networkPolicyOf(d.store.view()).isolatedStacks, ['by-removed', 'pr-*'])
  const isolatedWith = async (users: User[]): Promise<string[]> => {
    await d.store.update((tx) =>
      tx.update('cluster', { ...tx.cluster()!, access: withFormerAdmins(tx, AccessState.create({ users })) }),
    )
    return networkPolicyOf(d.store.view()).isolatedStacks
  }
  t.deepEqual(await isolatedWith([]), ['by-removed'], "a removed admin's stack stays as it is")
  await isolatedWith([User.create({ name: 'ops', role: UserRole.DEPLOYER })])
  t.deepEqual(await isolatedWith([]), ['by-ops', 'by-removed'], 'a deployer has had the name since')
})

test("an allow list with a node's address or a bridge's subnet causes a warning", async (t) => {
  const view = (await DispatcherFixture.create(2)).store.view()
  t.regex(allowListWarnings(view, site('192.0.2.0/24,10.1.0.1')).join(), /10.1.0.1\/32 includes a node's address/)
  t.regex(allowListWarnings(view, site('172.16.0.0/12')).join(), /default pool/)
  t.deepEqual(allowListWarnings(view, site('192.0.2.0/24,2001:db8::/32')), [])
})

test("link-local addresses are denied to a deployer's services, except those of an earlier release", async (t) => {
  const users = [User.create({ name: 'ci', role: UserRole.DEPLOYER, stacks: ['pr-*'] })]
  const d = await DispatcherFixture.create(0, { access: AccessState.create({ users }) })
  const created = (id: string, stack: string) => ({
    ...service(id, { [STACK_LABEL]: stack }),
    needsLinkLocalGrant: true,
  })
  await d.add('service', [created('new', 'pr-1'), created('admin', 'shop'), service('old', { [STACK_LABEL]: 'pr-2' })])
  const open = (): string[] =>
    d.store
      .view()
      .list('service')
      .filter(keepsMetadataAccess(d.store.view()))
      .map(({ id }) => id)
  t.deepEqual(networkPolicyOf(d.store.view()).linkLocalDeniedServiceIds, ['new'])
  t.deepEqual(open(), ['old'])
  const request = UpdateGrantsRequest.create({ stack: 'pr-*', add: [{ kind: 'egress', value: 'metadata' }] })
  await d.write([(tx) => void updateGrants(tx, request)])
  t.deepEqual(networkPolicyOf(d.store.view()).egressGrants, [{ stack: 'pr-*', ranges: ['metadata'] }])
  t.deepEqual(open(), [])
})
