import test from 'ava'
import { Volume, VolumeMove } from '#proto'
import { type MoveKind, moveFields, moveKind } from '../../src/common/rules/move-kind.js'
import { type VolumeKind, volumeKind, withKind } from '../../src/common/rules/volume-kind.js'

test('each kind of move is stored in the fields that Shoal 0.4.0 uses', (t) => {
  const cases: [MoveKind, Partial<VolumeMove>][] = [
    [{ type: 'copy' }, {}],
    [{ type: 'toStandby' }, { isToStandby: true }],
    [{ type: 'join', group: 'g' }, { group: 'g' }],
    [{ type: 'dissolve' }, { isDissolving: true }],
    [{ type: 'restore', needsHome: false }, { isStaged: true }],
    [
      { type: 'keep', group: 'g', needsHome: true },
      { isStaged: true, group: 'g', needsHome: true },
    ],
  ]
  for (const [kind, fields] of cases) {
    t.deepEqual(moveKind(VolumeMove.create(fields)), kind)
    t.deepEqual(VolumeMove.create(moveFields(kind)), VolumeMove.create(fields), kind.type)
  }
})

test('each kind of volume is stored in the fields that Shoal 0.4.0 uses', (t) => {
  const cases: [VolumeKind, Partial<Volume>][] = [
    [{ type: 'single' }, {}],
    [{ type: 'group' }, { isGroup: true }],
    [{ type: 'member', group: 'g' }, { group: 'g' }],
  ]
  for (const [kind, fields] of cases) {
    t.deepEqual(volumeKind(Volume.create(fields)), kind)
    t.deepEqual(withKind(Volume.create({ group: 'earlier' }), kind), Volume.create(fields), kind.type)
  }
})
