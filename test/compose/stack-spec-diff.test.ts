import test from 'ava'
import { differences } from '../../src/compose/stack/spec-diff.js'
import type { ServiceSpec } from '../../src/compose/stack/types.js'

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
