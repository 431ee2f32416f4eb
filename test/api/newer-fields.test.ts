// Every field of a service, with the API version that added it. The versions are those of Docker's API changelog.

import test from 'ava'
import { API_VERSION } from '../../src/api/contract.js'
import { withNewerClusterFields, withNewerServiceFields } from '../../src/api/convert/newer-fields.js'
import { serviceSpecFrom, serviceSpecJson } from '../../src/api/convert/service.js'
import { SERVICE_BODY } from '../../src/api/convert/service-shape.js'
import { clusterSpecFrom } from '../../src/api/convert/swarm.js'
import { atLeast } from '../../src/common/version-order.js'

const C = 'TaskTemplate.ContainerSpec'
const below = (parents: string | string[], names: string): string[] =>
  [parents].flat().flatMap((parent) => names.split(' ').map((name) => (parent ? `${parent}.${name}` : name)))
const UPDATES = ['UpdateConfig', 'RollbackConfig']
const NETWORKS = ['Networks', 'TaskTemplate.Networks']
const RESOURCES = below('TaskTemplate.Resources', 'Limits Reservations')
const FILE = 'File.Name File.UID File.GID File.Mode'

const BY_VERSION: Record<string, string[]> = {
  '1.24': [
    ...below('', 'Name Labels Mode.Replicated.Replicas Mode.Global Networks.Target Networks.Aliases'),
    ...below('UpdateConfig', 'Parallelism Delay FailureAction'),
    ...below('EndpointSpec', 'Mode Ports.Name Ports.Protocol Ports.TargetPort Ports.PublishedPort'),
    ...below('TaskTemplate', 'Placement.Constraints LogDriver.Name LogDriver.Options'),
    ...below('TaskTemplate.RestartPolicy', 'Condition Delay MaxAttempts Window'),
    ...below(RESOURCES, 'NanoCPUs MemoryBytes'),
    ...below(C, 'Image Labels Command Args Env Dir User StopGracePeriod'),
    ...below(`${C}.Mounts`, 'Type Source Target ReadOnly BindOptions.Propagation'),
    ...below(`${C}.Mounts.VolumeOptions`, 'NoCopy Labels DriverConfig.Name DriverConfig.Options'),
  ],
  '1.25': [
    ...below('', 'UpdateConfig.Monitor UpdateConfig.MaxFailureRatio EndpointSpec.Ports.PublishMode'),
    ...below('TaskTemplate', 'ForceUpdate Networks.Target Networks.Aliases'),
    ...below(C, 'Hostname Groups TTY OpenStdin Hosts DNSConfig.Nameservers DNSConfig.Search DNSConfig.Options'),
    ...below(`${C}.Healthcheck`, 'Test Interval Timeout Retries'),
    ...below(`${C}.Secrets`, `SecretID SecretName ${FILE}`),
    ...below(`${C}.Mounts.TmpfsOptions`, 'SizeBytes Mode'),
  ],
  '1.28': [
    ...below(C, 'ReadOnly StopSignal Mounts.Consistency'),
    ...below('RollbackConfig', 'Parallelism Delay FailureAction Monitor MaxFailureRatio'),
    'TaskTemplate.Placement.Preferences.Spread.SpreadDescriptor',
  ],
  '1.29': [
    ...below(UPDATES, 'Order'),
    ...below(C, 'Healthcheck.StartPeriod Privileges.CredentialSpec.File Privileges.CredentialSpec.Registry'),
    ...below(`${C}.Privileges.SELinuxContext`, 'Disable User Role Type Level'),
  ],
  '1.30': [
    ...below('TaskTemplate', 'Runtime Placement.Platforms.Architecture Placement.Platforms.OS'),
    ...below(`${C}.Configs`, `ConfigID ConfigName ${FILE}`),
    ...below(NETWORKS, 'DriverOpts'),
  ],
  '1.32': below(below(below(RESOURCES, 'GenericResources'), 'NamedResourceSpec DiscreteResourceSpec'), 'Kind Value'),
  '1.35': [`${C}.Isolation`],
  '1.37': [`${C}.Init`],
  '1.40': [
    ...below(C, 'Sysctls Mounts.BindOptions.NonRecursive Privileges.CredentialSpec.Config Configs.Runtime'),
    'TaskTemplate.Placement.MaxReplicas',
  ],
  '1.41': [
    ...below(C, 'CapabilityAdd CapabilityDrop Ulimits.Name Ulimits.Soft Ulimits.Hard'),
    ...below(RESOURCES, 'Pids'),
    ...below('Mode', 'ReplicatedJob.MaxConcurrent ReplicatedJob.TotalCompletions GlobalJob'),
  ],
  '1.42': [`${C}.Mounts.BindOptions.CreateMountpoint`],
  '1.44': [
    ...below(`${C}.Mounts.BindOptions`, 'ReadOnlyNonRecursive ReadOnlyForceRecursive'),
    ...below(`${C}.Privileges`, 'Seccomp.Mode Seccomp.Profile AppArmor.Mode NoNewPrivileges'),
    `${C}.Healthcheck.StartInterval`,
  ],
  '1.45': [`${C}.Mounts.VolumeOptions.Subpath`],
  '1.46': below(C, 'OomScoreAdj Mounts.TmpfsOptions.Options'),
  '1.48': [`${C}.Mounts.ImageOptions.Subpath`],
  '1.52': below('TaskTemplate.Resources', 'SwapBytes MemorySwappiness'),
  // No Docker client knows it.
  '9.0': ['EndpointSpec.Ports.HostIP'],
}
const SINCE = new Map(Object.entries(BY_VERSION).flatMap(([since, paths]) => paths.map((path) => [path, since])))
/** The managers keep the first two for any client. No stored service has the others. */
const EXEMPT = /^(Schedule|.*\.HostConfig)\.|\.(PluginSpec|NetworkAttachmentSpec\.ContainerID|Secrets\.Runtime)$/

function leaves(shape: unknown, path = ''): [path: string, kind: string][] {
  if (typeof shape === 'string') return EXEMPT.test(path) ? [] : [[path, shape]]
  if (Array.isArray(shape)) return leaves(shape[0], path)
  return Object.entries(shape as object).flatMap(([name, item]) => leaves(item, path ? `${path}.${name}` : name))
}

test('each field of a service has its version', (t) => {
  const paths = leaves(SERVICE_BODY).map(([path]) => path)
  t.deepEqual(paths.sort(), [...SINCE.keys()].sort(), 'add a new field here and in api/convert/newer-fields.ts')
})

const KINDS: Record<string, unknown> = {
  ...{ string: 'text', boolean: true, object: {}, map: { a: 'b' }, float: 0.5 },
  ...{ 'string[]': ['a'], 'string[][]': [['a', 'b']] },
}
const WORDS: Record<string, string> = {
  ...{ FailureAction: 'rollback', Order: 'start-first', Condition: 'none', Protocol: 'udp', PublishMode: 'host' },
  ...{ Type: 'image', Mode: 'dnsrr' },
}
/** The field of each pair that excludes the other, unless the other is under test. */
const ALTERNATIVES = [/^Mode\.(\w+)/, /\.Configs\.(File|Runtime)/, /\.(Named|Discrete)ResourceSpec/]

/** A body in which all fields are set that can be set together with this one. */
function example(shape: unknown, tested: string, path = ''): unknown {
  const isExcluded = ALTERNATIVES.some((pattern, i) => {
    const [own, wanted = ['Replicated', 'File', 'Named'][i]] = [pattern.exec(path)?.[1], pattern.exec(tested)?.[1]]
    return own !== undefined && own !== wanted
  })
  if (isExcluded || EXEMPT.test(path) || EXEMPT.test(`${path}.`) || path.endsWith('AttachmentSpec')) return undefined
  if (shape === 'string') return WORDS[path.split('.').at(-1)!] ?? 'text'
  if (typeof shape === 'string') return KINDS[shape] ?? 7
  if (Array.isArray(shape)) return [example(shape[0], tested, path)]
  const fields = Object.entries(shape as object)
  return Object.fromEntries(
    fields.map(([name, item]) => [name, example(item, tested, path ? `${path}.${name}` : name)]),
  )
}

/** The JSON without the fields that `keeps` refuses, and without the objects that have no other field. */
function filtered(json: unknown, keeps: (path: string) => boolean, path = ''): unknown {
  if (SINCE.has(path)) return keeps(path) ? json : undefined
  if (json === null || json === undefined) return json
  const isWithin = (leaf: string): boolean => path === '' || leaf.startsWith(`${path}.`)
  if (![...SINCE.keys()].some((leaf) => isWithin(leaf) && keeps(leaf))) return undefined
  if (Array.isArray(json)) return json.map((item) => filtered(item, keeps, path))
  const fields = Object.entries(json).map(([name, item]) => [
    name,
    filtered(item, keeps, path ? `${path}.${name}` : name),
  ])
  return Object.fromEntries(fields.filter(([, item]) => item !== undefined))
}

const valueAt = (json: unknown, path: string): unknown =>
  path.split('.').reduce((value: never, name) => [value].flat()[0]?.[name] as never, json as never)
const update = (body: unknown, stored: unknown, version: string) =>
  withNewerServiceFields(body as never, serviceSpecFrom(stored as never, ''), version)

test('a client that lacks a field keeps it, and one that knows it can remove it', (t) => {
  for (const [path, since] of SINCE) {
    const stored = serviceSpecJson(serviceSpecFrom(example(SERVICE_BODY, path) as never, ''))
    t.truthy(valueAt(stored, path), path)
    for (const version of Object.keys(BY_VERSION).filter((other) => !atLeast(other, since))) {
      const sent = filtered(stored, (other) => atLeast(version, SINCE.get(other)!))
      t.deepEqual(serviceSpecJson(serviceSpecFrom(update(sent, stored, version), '')), stored, `${path} in ${version}`)
    }
    if (!atLeast(API_VERSION, since)) continue
    const without = filtered(stored, (other) => other !== path)
    t.is(valueAt(update(without, stored, since), path), undefined, `${path} is removed`)
  }
})

const withContainer = (ContainerSpec: object) => ({ TaskTemplate: { ContainerSpec } })
const volume = (Source: string, Target: string, Subpath?: string) => ({
  ...{ Type: 'volume', Source, Target },
  ...(Subpath !== undefined && { VolumeOptions: { Subpath } }),
})

test('a mount keeps its options if its type, source and target stay, wherever it is in the list', (t) => {
  const stored = withContainer({
    Mounts: ['a', 'b', 'c', 'd', 'e'].map((name) => volume('data', `/${name}`, name)),
  })
  const sent = [volume('data', '/new'), volume('data', '/c/'), volume('other', '/d'), volume('data', '/a')]
  t.deepEqual(
    update(withContainer({ Mounts: [...sent, volume('data', '/e', '')] }), stored, '1.41'),
    withContainer({
      Mounts: [sent[0], volume('data', '/c/', 'c'), sent[2], volume('data', '/a', 'a'), volume('data', '/e', '')],
    }),
  )
})

test('a newer field goes with what the client has removed or changed', (t) => {
  const bind = { Type: 'bind', Source: '/a', Target: '/a' }
  const stored = {
    ...withContainer({
      Healthcheck: { Test: ['CMD', 'true'], StartInterval: 5 },
      Mounts: [{ ...bind, ReadOnly: true, BindOptions: { ReadOnlyForceRecursive: true } }],
    }),
    Mode: { GlobalJob: {} },
  }
  const sent = { ...withContainer({ Mounts: [bind] }), Mode: { Global: {} } }
  t.deepEqual(update(sent, stored, '1.40'), sent)
})

test('an old client neither unlocks a swarm nor rotates its CA', (t) => {
  const stored = clusterSpecFrom({ EncryptionConfig: { AutoLockManagers: true }, CAConfig: { ForceRotate: 2 } })
  const updated = (version: string) => clusterSpecFrom(withNewerClusterFields({ CAConfig: {} }, stored, version))
  t.like(updated('1.24'), { autoLockManagers: true, ca: { forceRotate: 2 } })
  t.like(updated('1.30'), { autoLockManagers: false, ca: { forceRotate: 0 } })
})
