import test from 'ava'
import {
  Mount,
  MountType,
  ObjectKind,
  ResourceRequirements,
  Resources,
  type Service,
  ServiceMode,
  type ServiceSpec,
  type UpdateRequest,
} from '#proto'
import { serviceJson, serviceSpecFrom } from '../../../src/api/convert/service.js'
import { parseAutoscale } from '../../../src/common/rules/autoscale.js'
import { deployedSpec, planRollback, type Service as StackService } from '../../../src/compose/stack/index.js'
import { desiredReplicas } from '../../../src/manager/objects/index.js'
import { ControlLab, named, spec } from '../control/lab.js'

const POLICY = 'min=2,max=20,cpu=60'

/** A spec as a stack file gives it. */
function fileSpec(policy: string | null, replicas = 1, container: Parameters<typeof spec>[1] = {}): ServiceSpec {
  const annotations = named('web', policy === null ? {} : { 'shoal.autoscale': policy })
  const base = spec({ annotations, mode: ServiceMode.create({ replicated: { replicas } }) }, container)
  const resources = ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 5e8 }) })
  return { ...base, task: { ...base.task!, resources } }
}

/** A service that the autoscaler has scaled to 7 replicas. */
async function scaledService(given = fileSpec(POLICY, 3)) {
  const lab = await ControlLab.create()
  const { id } = await lab.service(given)
  const stored = (): Service => lab.store.view().get('service', id)!
  const scale = (replicas: number): Promise<void> =>
    lab.store.update((tx) => tx.update('service', { ...stored(), autoscale: { ...stored().autoscale!, replicas } }))
  await scale(7)
  const update = async (service: ServiceSpec, more: Partial<UpdateRequest> = {}): Promise<readonly string[]> =>
    (await lab.update(ObjectKind.KIND_SERVICE, id, { service }, more)).warnings
  /** The spec as a client reads it, changes it and sends it back. */
  const edited = (change: { replicas?: number; policy?: string | null } = {}): ServiceSpec => {
    const { Spec } = serviceJson(stored())
    if (change.replicas !== undefined) Spec.Mode = { Replicated: { Replicas: change.replicas } }
    if (change.policy === null) delete Spec.Labels!['shoal.autoscale']
    else if (change.policy) Spec.Labels!['shoal.autoscale'] = change.policy
    return serviceSpecFrom(Spec, '')
  }
  return { lab, stored, scale, update, edited, replicas: () => desiredReplicas(stored()) }
}

test('the label is parsed, and a bad one is refused with its value', (t) => {
  t.deepEqual(parseAutoscale('cpu=150%, max=4'), { min: 1, max: 4, cpuPercent: 150 })
  for (const [text, why] of [
    ['', 'use the form'],
    ['max=4,cpu=60,memory=50', 'use the form'],
    ['min=1,max=4,cpu=60,', 'use the form'],
    ['min=1,cpu=60', 'max is required'],
    ['max=4', 'cpu is required'],
    ['max=4,max=5,cpu=60', 'max is given twice'],
    ['min=5,max=4,cpu=60', 'min (5) is above max (4)'],
    ['min=0,max=4,cpu=60', 'min must be a whole number of at least 1'],
    ['max=1e3,cpu=60', 'max must be a whole number'],
    ['max=4,cpu=0.6', 'cpu must be a whole number'],
    ['max=4,cpu=10001', 'cpu is a percentage'],
  ] as const)
    t.throws(() => parseAutoscale(text), { message: (m) => m.includes(`"${text}": ${why}`) })
})

test('autoscaling that cannot work is refused with the remedy', async (t) => {
  const lab = await ControlLab.create()
  const good = fileSpec(POLICY)
  const job = { maxConcurrent: 1, totalCompletions: 1 }
  const home = Mount.create({
    type: MountType.VOLUME,
    source: 'db',
    target: '/db',
    volumeLabels: { 'shoal.home': 'one' },
  })
  const cases: readonly (readonly [ServiceSpec, RegExp])[] = [
    [{ ...good, task: { ...good.task!, resources: null } }, /needs a CPU reservation.*--reserve-cpu/],
    [{ ...good, mode: ServiceMode.create({ global: {} }) }, /a global service cannot be autoscaled: use the mode/],
    [{ ...good, mode: ServiceMode.create({ replicatedJob: job }) }, /a job cannot be autoscaled/],
    [
      fileSpec(null, 1, { labels: { 'shoal.autoscale': POLICY } }),
      /of the containers: set it on a service .*deploy\.labels/,
    ],
    [{ ...good, annotations: named('web', { 'shoal.autoscale.max': '3' }) }, /unknown label "shoal.autoscale.max"/],
    [fileSpec('max=100001,cpu=60'), /100,001 replicas are more than the limit/],
    [fileSpec(POLICY, 1, { mounts: [home] }), /volume db has a home.*read-only/],
  ]
  for (const [service, message] of cases) await t.throwsAsync(lab.service(service), { message })
  await t.notThrowsAsync(lab.service(fileSpec(POLICY, 1, { mounts: [{ ...home, readonly: true }] })))
  const shared = { ...home, volumeLabels: { 'shoal.group': 'data', 'shoal.writers': 'shared' } }
  await t.notThrowsAsync((await ControlLab.create()).service(fileSpec(POLICY, 1, { mounts: [shared] })))
})

test('a count outside the limits, a target above the CPU limit and local volumes get warnings', async (t) => {
  const warnings = async (service: ServiceSpec): Promise<string> =>
    (await (await ControlLab.create()).create({ service })).warnings.join('\n')
  const volume = (source: string): ServiceSpec =>
    fileSpec(POLICY, 1, { mounts: [Mount.create({ type: MountType.VOLUME, source, target: '/data' })] })
  const good = fileSpec(POLICY)
  const limited = fileSpec('max=4,cpu=100')
  limited.task!.resources!.limits = Resources.create({ nanoCpus: 5e8 })
  t.is(await warnings(good), '')
  t.regex(await warnings(fileSpec(POLICY, 50)), /it has 20 replicas, not 50/)
  t.regex(await warnings(limited), /CPU limit is 100% of the reservation, so the service never scales up/)
  t.regex(await warnings(volume('data')), /replicas on different nodes see different data/)
  t.regex(await warnings(volume('data-{{.Task.Slot}}')), /after a scale-down no task serves the data/)
})

test('the API shows the count, and an update that was read before a decision neither conflicts nor undoes it', async (t) => {
  const s = await scaledService()
  t.like(serviceJson(s.stored()), {
    Spec: { Mode: { Replicated: { Replicas: 7 } } },
    Autoscale: { Replicas: 7, SpecReplicas: 3, Min: 2, Max: 20, TargetCPUPercent: 60 },
  })
  const [read, version] = [s.edited(), s.stored().meta!.version]
  await s.scale(9)
  t.deepEqual(await s.update(read, { version }), [])
  t.is(s.replicas(), 9)
  t.like(s.stored().spec, { mode: { replicated: { replicas: 3 } } })
  t.deepEqual(s.stored().spec!.annotations!.labels, { 'shoal.autoscale': POLICY })
})

test('a deploy and a rollback keep the count, and a stack plan sees no change in it', async (t) => {
  const s = await scaledService()
  t.deepEqual(await s.update(fileSpec(POLICY, 3, { image: 'nginx:2' })), [])
  t.is(s.replicas(), 7)
  await s.update(s.edited(), { rollback: true })
  t.deepEqual([s.replicas(), s.stored().spec!.task!.container!.image], [7, 'nginx'])
  const listed = serviceJson(s.stored()) as unknown as StackService
  t.deepEqual(deployedSpec(listed).Mode, { Replicated: { Replicas: 3 } })
  t.deepEqual(planRollback([listed], [deployedSpec(listed)]).services, [])
  t.regex((await s.update(fileSpec(POLICY, 5))).join(), /is autoscaled: it has 7 replicas, not 5/)
  t.is(s.replicas(), 7)
})

test('scaling by hand is refused, also to the count of the stack file', async (t) => {
  const s = await scaledService()
  for (const replicas of [0, 3, 12])
    await t.throwsAsync(s.update(s.edited({ replicas })), {
      message: new RegExp(`cannot be scaled to ${replicas}: .*--autoscale none --replicas ${replicas} web$`),
    })
  t.is(s.replicas(), 7)
})

test('new limits apply at once', async (t) => {
  const s = await scaledService()
  await s.update(s.edited({ policy: 'min=10,max=20,cpu=60' }))
  await s.update(s.edited({ policy: 'max=4,cpu=60' }))
  t.deepEqual(
    s.stored().autoscale!.decisions.map((d) => [d.from, d.to]),
    [
      [7, 10],
      [10, 4],
    ],
  )
  t.is(s.replicas(), 4)
})

test('turning autoscaling off keeps the count unless one is given, and says which', async (t) => {
  const s = await scaledService()
  t.deepEqual(await s.update(s.edited({ policy: null })), [
    'service web is no longer autoscaled, and keeps its 7 replicas',
  ])
  t.false('Autoscale' in serviceJson(s.stored()))
  t.deepEqual(s.stored().spec!.annotations!.labels, {})
  // What an automatic rollback does.
  t.is(desiredReplicas({ ...s.stored(), spec: s.stored().previousSpec }), 7)

  await s.update(fileSpec(POLICY))
  t.is(s.replicas(), 7, 'turning it on removes no replica')
  t.regex((await s.update(s.edited({ policy: null, replicas: 4 }))).join(), /goes from 7 to 4 replicas/)
  await s.update(fileSpec(POLICY))
  t.regex((await s.update(fileSpec(null))).join(), /goes from 4 to 1 replica$/)
  t.is(s.replicas(), 1)
})

test('a label that an older version has stored has no effect until the service is updated', async (t) => {
  const s = await scaledService(fileSpec(POLICY, 30))
  await s.lab.store.update((tx) => tx.update('service', { ...s.stored(), autoscale: null }))
  t.is(s.replicas(), 30)
  await s.update(s.edited())
  t.is(s.replicas(), 20)
})
