import { readFileSync } from 'node:fs'
import test from 'ava'
import { Endpoint, Node, NodeDescription, Service, Task } from '#proto'
import { serviceSpecFrom } from '../../src/api/convert/service.js'
import { isEquivalent, normalForm } from '../../src/common/rules/spec-normal-form.js'
import { differences } from '../../src/compose/stack/spec-diff.js'
import type { ServiceSpec } from '../../src/compose/stack/types.js'
import { isDirty } from '../../src/manager/objects/index.js'

const withTargets = (...targets: string[]): ServiceSpec => ({
  Name: 'web',
  Labels: {},
  Mode: { Global: {} },
  TaskTemplate: {
    ContainerSpec: {
      Image: 'web',
      Configs: targets.map((Name) => ({ ConfigName: 'site', File: { Name } })),
      Secrets: targets.map((Name) => ({ SecretName: 'key', File: { Name: `${Name}.key` } })),
    },
  },
})

test('the order of the targets of a config or secret is no difference, but another target is', (t) => {
  t.deepEqual(differences(withTargets('/b', '/a'), withTargets('/a', '/b')), [])
  t.deepEqual(differences(withTargets('/b', '/a'), withTargets('/a', '/c')), ['Configs', 'Secrets'])
})

const task = (more: object): ServiceSpec => ({
  ...withTargets(),
  TaskTemplate: { ContainerSpec: { Image: 'web' }, ...more },
})
const container = (more: object) => task({ ContainerSpec: { Image: 'web', ...more } })
const mounts = (...paths: string[]) =>
  container({ Mounts: paths.map((Target) => ({ Type: 'bind', Source: Target, Target })) })
const ports = (...protocols: string[]) => ({
  ...task({}),
  EndpointSpec: { Ports: protocols.map((Protocol) => ({ Protocol, TargetPort: 53, PublishedPort: 53 })) },
})
const platform = (Architecture: string) => task({ Placement: { Platforms: [{ OS: 'linux', Architecture }] } })

function replacesTask(before: ServiceSpec, after: ServiceSpec): boolean {
  const [old, spec] = [serviceSpecFrom(before as never, ''), serviceSpecFrom(after as never, '')]
  const description = NodeDescription.create({ platform: { os: 'linux', architecture: 'x86_64' } })
  const existing = Task.create({ spec: old.task, endpoint: Endpoint.create({ spec: old.endpoint }) })
  return isDirty(existing, Service.create({ spec }), Node.create({ description }))
}

test('another notation is no change, for a plan and for the orchestrator', (t) => {
  const pairs: [ServiceSpec, ServiceSpec][] = [
    [mounts('/data/', '/a//b/.'), mounts('/a/b', '/data')],
    [ports('udp', 'tcp'), ports('tcp', 'udp')],
    [withTargets('/b', '/a'), withTargets('/a', '/b')],
    [container({ Env: ['B=1', 'A=2'] }), container({ Env: ['A=2', 'B=1'] })],
    [container({ CapabilityAdd: ['net_admin'] }), container({ CapabilityAdd: ['CAP_NET_ADMIN'] })],
    [
      task({}),
      container({ Image: 'docker.io/library/web:latest', StopGracePeriod: 10e9, Privileges: {}, DNSConfig: {} }),
    ],
    [task({}), task({ RestartPolicy: { Condition: 'any', Delay: 5e9 }, Resources: { Limits: {} } })],
    [task({}), platform('amd64')],
  ]
  for (const [a, b] of pairs) {
    t.deepEqual(differences(a, b), [])
    t.false(replacesTask(a, b) || replacesTask(b, a), JSON.stringify(b))
  }
  t.true(replacesTask(task({}), platform('arm64')))
})

test('each changed setting is named and replaces the task, also if its value is zero or empty', (t) => {
  const cases: [ServiceSpec, string, ServiceSpec?][] = [
    [container({ HostConfig: { Privileged: true } }), 'HostConfig.Privileged none -> true'],
    [container({ Labels: { Mode: 'vip', a: '' } }), 'Labels.Mode none -> vip, Labels.a none -> ""'],
    [task({ RestartPolicy: { Delay: 0 } }), 'RestartPolicy.Delay none -> 0'],
    [task({ Resources: { MemorySwappiness: 0 } }), 'Resources.MemorySwappiness none -> 0'],
    [
      task({ LogDriver: { Name: 'loki', Options: { url: 'secret' } } }),
      'LogDriver.Name none -> loki, LogDriver.Options.url',
    ],
    [container({ Command: [''] }), 'Command'],
    [mounts('/a', '/b'), 'Mounts /b', mounts('/a/')],
    [container({ Args: ['a', 'b'] }), 'Args', container({ Args: ['b', 'a'] })],
    [container({ Env: ['A=1', 'A=2'] }), 'Env', container({ Env: ['A=2', 'A=1'] })],
  ]
  for (const [after, text, before = task({})] of cases) {
    t.is(differences(before, after).join(', '), text)
    t.true(replacesTask(before, after), text)
  }
})

test('each mode has a normal form of its own, and so has a monitor period of zero', (t) => {
  const specs = [
    ...['Replicated', 'Global', 'ReplicatedJob', 'GlobalJob'].map((mode) => ({ Mode: { [mode]: {} } })),
    ...[{}, { Monitor: 0 }].map((more) => ({ UpdateConfig: { Parallelism: 1, ...more } })),
  ].map((more) => ({ ...task({}), ...more }))
  for (const all of [specs, specs.map((spec) => serviceSpecFrom(spec as never, ''))])
    t.is(new Set(all.map((spec) => JSON.stringify(normalForm(spec)))).size, specs.length)
})

test('a change of any one value of a full specification is a difference, in JSON and in the store', (t) => {
  const recorded = Object.values(JSON.parse(readFileSync('test/compose/stack/recorded.json', 'utf8'))) as object[]
  for (const spec of [...recorded, ...recorded.map((json) => serviceSpecFrom(json, ''))]) {
    const copy = structuredClone(spec)
    const changeEach = (part: object, path: string): void => {
      for (const [key, value] of Object.entries(part)) {
        if (typeof value === 'object' || value === undefined) changeEach(value ?? {}, `${path}.${key}`)
        else {
          Object.assign(part, { [key]: typeof value === 'boolean' ? !value : value + 2 })
          t.false(isEquivalent(spec, copy), `${path}.${key}`)
          Object.assign(part, { [key]: value })
        }
      }
    }
    changeEach(copy, '')
  }
})
