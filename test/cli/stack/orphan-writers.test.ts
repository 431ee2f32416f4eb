import test from 'ava'
import { orphanWriterWarnings } from '../../../src/cli/stack/orphan-writers.js'
import type { StackPlan } from '../../../src/compose/stack/index.js'

const spec = (Name: string, mount: object, Replicas = 1) => ({
  Name,
  Mode: { Replicated: { Replicas } },
  TaskTemplate: { ContainerSpec: { Mounts: [{ Type: 'volume', Source: 's_data', ...mount }] } },
})

test('only a service that has left the file and writes to one of its volumes is named', (t) => {
  const orphans = [
    spec('s_db', {}),
    spec('s_reader', { ReadOnly: true }),
    spec('s_other', { Source: 's_other' }),
    spec('s_idle', {}, 0),
  ].map((Spec) => ({ Spec }))
  t.deepEqual(orphanWriterWarnings({ services: [{ spec: spec('s_pg', {}) }], orphans } as unknown as StackPlan), [
    'service s_db is no longer in the file, but still writes to volume s_data: deploy with --prune to remove it',
  ])
})
