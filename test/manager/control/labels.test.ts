// Labels of Shoal's that are misplaced or misspelt, and those that only an earlier version has accepted.
import test from 'ava'
import { DNSConfig, Mount, MountType, NetworkSpec, ObjectKind, ServiceMode, type ServiceSpec } from '#proto'
import { ignoredLabels } from '../../../src/common/rules/known-labels.js'
import type { LabelPlace } from '../../../src/common/rules/label-table.js'
import { labelProblems } from '../../../src/manager/labels/problems.js'
import { hasMinAvailable } from '../../../src/manager/objects/index.js'
import { ControlLab, named, spec } from './lab.js'

const mount = (volumeLabels: Record<string, string>, type: MountType = MountType.VOLUME): Mount =>
  Mount.create({ type, source: 'data', target: '/data', volumeLabels })
const labelled = (labels: Record<string, string>): ServiceSpec => spec({ annotations: named('web', labels) })

test('a misplaced or misspelt label gets the right name and place as its remedy', (t) => {
  const cases: readonly [string, LabelPlace, RegExp][] = [
    ['shoal.backup', 'service', /^set it on a volume/],
    ['shoal.backup.verify', 'container', /^set it on a volume/],
    ['shoal.backups', 'volume', /^write shoal\.backup$/],
    ['shoal.bakup.keep', 'volume', /^write shoal\.backup\.keep$/],
    ['shoal.backup-keep', 'volume', /^write shoal\.backup\.keep$/],
    ['Shoal.Backup', 'volume', /^write shoal\.backup$/],
    ['shoal_backup', 'service', /^write shoal\.backup, and set it on a volume/],
    ['shaol.domain', 'service', /^write shoal\.domain$/],
    ['shoal.domains', 'service', /^write shoal\.domain$/],
    ['shoal.auth', 'service', /^write shoal\.domain\.auth$/],
    ['shoal.gateway.allow', 'service', /^write shoal\.domain\.allow$/],
    ['shoel.domain.allow', 'container', /^write shoal\.domain\.allow$/],
    ['shoal.domain.auth', 'secret', /^set it on a service/],
    ['shoal.domain', 'network', /^set it on a service/],
    ['shoal.home.node', 'volume', /^write shoal\.home$/],
    ['shoal.max_concurrent', 'service', /^write shoal\.max-concurrent$/],
    ['shoal.prefer.local', 'service', /^write shoal\.prefer-local, and use/],
    ['shoal.prefer-local', 'service', /^use the value true or false$/],
  ]
  for (const [key, place, remedy] of cases) {
    const [found] = ignoredLabels({ [key]: 'yes' }, place)
    t.true(found?.isMistake, key)
    t.regex(found?.remedy ?? '', remedy, key)
  }
})

test('suffixes are left to their parsers, and labels of other programs alone', (t) => {
  const others = { 'shop.domain': '', 'traefik.enable': '', shoal: '', 'shoal-version': '', 'com.shoal.backup': '' }
  t.deepEqual(ignoredLabels({ ...others, 'shoal.domain.Anything': '', 'shoal.affinity': 'client' }, 'service'), [])
  t.deepEqual(ignoredLabels({ 'shoal.backup.verify': '', 'shoal.home': 'one' }, 'volume'), [])
  for (const key of ['shoal.scheduled-by', 'shoal.name', 'shoal.owner'])
    t.like(ignoredLabels({ [key]: '' }, 'service'), [{ isMistake: false }], key)
})

test('such a label is refused, and a stored one is a warning and a problem until it is corrected', async (t) => {
  const lab = await ControlLab.create()
  const problems = (): string[] => labelProblems(lab.store.view(), 0).map((p) => `${p.subject.name}: ${p.cause}`)
  const wrong = spec({}, { labels: { 'shoal.backup': '@daily' }, mounts: [mount({ 'shoal.backups': '@daily' })] })
  await t.throwsAsync(lab.create({ service: wrong }), {
    message: /^label shoal\.backup=@daily of the containers: set it on a volume/,
  })
  const { id } = await lab.service(spec())
  await lab.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, spec: wrong }))
  const { warnings } = await lab.update(ObjectKind.KIND_SERVICE, id, { service: wrong })
  t.regex(warnings[0]!, /^label shoal\.backup of the containers has no effect: set it on a volume/)
  t.is(warnings[1], 'label shoal.backups of volume data has no effect: write shoal.backup')
  t.deepEqual(problems(), ['web: label shoal.backup of the containers has no effect, nor has one other'])

  const own = labelled({ 'shoal.scheduled-by': 'me' })
  const updated = await lab.update(ObjectKind.KIND_SERVICE, id, { service: own })
  t.deepEqual(updated.warnings, ['label shoal.scheduled-by has no effect: Shoal has no such label'])
  t.deepEqual(problems(), [])
  await lab.create({ network: NetworkSpec.create({ annotations: named('front', { 'shoal.domain': 'a.test' }) }) })
  t.deepEqual(problems(), ['front: label shoal.domain has no effect'])
})

test('what an earlier version has stored can be scaled and rolled back with a warning, but not newly written', async (t) => {
  for (const stored of [
    labelled({ 'shoal.domain': 'not a domain!' }),
    labelled({ 'shoal.placement': 'anywhere' }),
    labelled({ 'shoal.autoscale': 'yes' }),
    labelled({ 'shoal.job.timeout': '1h' }),
    spec({}, { mounts: [mount({ 'shoal.size': '1M' })] }),
    labelled({ 'shoal.job.timeout': '30min' }),
    spec({}, { mounts: [mount({ 'shoal.size': '10Gi', 'shoal.standby': '1d' })] }),
    spec({}, { mounts: [mount({ 'shoal.backup': 'nightly' })] }),
    spec({}, { mounts: [mount({}, MountType.CLUSTER_VOLUME)] }),
  ]) {
    const lab = await ControlLab.create()
    const { id } = await lab.service(spec())
    const update = (service: ServiceSpec, rollback = false) =>
      lab.update(ObjectKind.KIND_SERVICE, id, { service }, { rollback })
    const refusal = await t.throwsAsync(update(stored))
    await lab.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, spec: stored }))
    const { warnings } = await update({ ...stored, mode: ServiceMode.create({ replicated: { replicas: 3 } }) })
    t.true(warnings.includes(refusal.message), refusal.message)
    t.is(lab.store.view().get('service', id)!.spec!.mode!.replicated!.replicas, 3)
    await t.notThrowsAsync(update(stored, true))
  }
})

test('a malformed or ambiguous value is refused, unless the service has it already', async (t) => {
  for (const [service, message] of [
    [labelled({ 'shoal.min-available': '50%' }), /=50%: use a number/],
    [labelled({ 'shoal.health': '/healthz' }), /use liveness or readiness/],
    [labelled({ 'shoal.affinity': 'yes' }), /use the value client or none/],
    [labelled({ 'shoal.allow': '192.0.2.1' }), /write shoal.domain.allow/],
    [spec({}, { labels: { 'shoal.job.timeout': 'never' } }), /give a duration/],
    [spec({}, { mounts: [mount({ 'shoal.size': '10gigs' })] }), /=10gigs of volume data: give a size/],
    [spec({}, { mounts: [mount({ 'shoal.size': '1G', 'shoal.standby': 'yes' })] }), /give a duration/],
    [spec({}, { mounts: [mount({ 'shoal.size': '1G', 'shoal.restore-points': '1M' })] }), /minutes or months/],
  ] as const) {
    await t.throwsAsync((await ControlLab.create()).create({ service }), { message })
    const { warnings } = await (await storedService(service))(service)
    t.regex(warnings.join(), /(has no effect|is read as minutes): /)
  }
})

test('such a value is refused where one of these labels is in use', async (t) => {
  const update = await storedService(spec({}, { mounts: [mount({ 'shoal.size': '1G' })] }))
  await t.throwsAsync(update(spec({}, { mounts: [mount({ 'shoal.size': '2Gigs' })] })), {
    message: /2Gigs of volume data: give a size/,
  })
  const lab = await ControlLab.create()
  const service = spec({}, { mounts: [mount({ 'shoal.size': 'large', 'shoal.standby': '10s' })] })
  await t.throwsAsync(lab.create({ service }), { message: /large of volume data: give a size/ })
})

test('a stored invalid shoal.min-available is no minimum', async (t) => {
  const lab = await ControlLab.create()
  const service = await lab.service(spec())
  const withMinimum = (value: string): ServiceSpec => labelled({ 'shoal.min-available': value })
  t.false(hasMinAvailable({ ...service, spec: withMinimum('50%') }))
})

/** A service whose spec is in the store without having been validated. Returns a function that updates it. */
async function storedService(stored: ServiceSpec) {
  const lab = await ControlLab.create()
  const { id } = await lab.service(spec())
  await lab.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, spec: stored }))
  return (service: ServiceSpec) => lab.update(ObjectKind.KIND_SERVICE, id, { service })
}

test('labels that resemble none of Shoal are accepted', async (t) => {
  const lab = await ControlLab.create()
  const names = ['scheduled-by', 'owner', 'homepage']
  const labels = Object.fromEntries(names.map((name) => [`shoal.${name}`, 'me']))
  const service = await lab.service(spec({ annotations: named('web', labels) }, { labels, mounts: [mount(labels)] }))
  t.deepEqual(service.spec!.annotations!.labels, labels)
})

test('beside a stored invalid label or mount, other labels and mounts can change and are validated', async (t) => {
  const cluster = mount({}, MountType.CLUSTER_VOLUME)
  const other = (labels: Record<string, string>): Mount => ({ ...mount(labels), source: 'other', target: '/other' })
  const service = (labels: Record<string, string>, ...mounts: Mount[]): ServiceSpec =>
    spec(
      { annotations: named('web', { 'shoal.domain': 'not a domain!', ...labels }) },
      { mounts: [cluster, ...mounts] },
    )
  const update = await storedService(service({}))
  await t.throwsAsync(update(service({}, other({ 'shoal.home': 'two' }))), { message: /shoal\.home="two"/ })
  await t.throwsAsync(update(service({ 'shoal.domain.port': '80' })), { message: /not a domain!|shoal\.domain/ })
  const { warnings } = await update(service({ 'shoal.affinity': 'client' }, other({})))
  t.regex(warnings.join('\n'), /type=cluster/)
})

test('a stored value that a newer check refuses is a warning, and a new one an error', async (t) => {
  const service = (nameservers: string[], image = 'nginx'): ServiceSpec =>
    spec({}, { image, dnsConfig: DNSConfig.create({ nameservers, search: ['a.test;b.test'] }) })
  const update = await storedService(service(['dns.test']))
  const { warnings } = await update(service(['dns.test', '10.0.0.53'], 'nginx:2'))
  t.deepEqual(warnings, [
    'ContainerSpec: invalid DNS server "dns.test": use an IP address',
    'ContainerSpec: invalid DNS search domain "a.test;b.test": remove control characters, "#" and ";"',
  ])
  await t.throwsAsync(update(service(['dns.test', 'other.test'])), { message: /"other\.test"/ })
  await t.throwsAsync(update(service(['dns.test'], 'NO IMAGE')), { message: /not a valid repository/ })
})
