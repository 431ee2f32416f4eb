import test from 'ava'
import { standbyWarnings } from '../../src/cli/stack/label-warnings.js'
import { droppedStandbyWarnings } from '../../src/common/rules/volume-standby.js'
import type { ServiceStep } from '../../src/compose/stack/index.js'

test('a dry run names each label of a standby that the file leaves out', (t) => {
  const spec = (Labels: object) => ({
    TaskTemplate: { ContainerSpec: { Mounts: [{ Source: 'db', Target: '/data', VolumeOptions: { Labels } }] } },
  })
  const armed = { 'shoal.standby': '10s', 'shoal.failover.max-loss': '2m' }
  const warnings = (labels: object) =>
    standbyWarnings([{ old: { Spec: spec(armed) }, spec: spec(labels) } as unknown as ServiceStep])
  t.deepEqual(warnings({}), [
    'volume db loses its standby: to keep that, restore the labels shoal.standby=10s and shoal.failover.max-loss=2m',
  ])
  t.deepEqual(warnings(armed), [])
  t.deepEqual(warnings({ 'shoal.standby': 'none' }), [])
  const before = { ...armed, 'shoal.failover.after': '20s' }
  t.deepEqual(droppedStandbyWarnings('db', before, armed), [
    'volume db loses its shorter wait before a failover: to keep that, restore the label shoal.failover.after=20s',
  ])
  t.regex(
    droppedStandbyWarnings('db', before, { 'shoal.standby': '10s' }).join(),
    /automatic failover: .*=2m and .*=20s/,
  )
  t.deepEqual(droppedStandbyWarnings('db', before, { ...armed, 'shoal.failover.max-loss': 'none' }), [])
})
