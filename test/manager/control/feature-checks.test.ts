// What is refused because dockerd, or a manager of the previous release, would ignore it.

import test from 'ava'
import { NodeRole } from '#proto'
import { checkLabelSupport } from '../../../src/cli/service/label-support.js'
import { ADDRESS_JOB_LABEL } from '../../../src/common/rules/address-job.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { managersSupport, requireManagers } from '../../../src/manager/objects/index.js'
import { ControlLab } from './lab.js'

const daemon = (Name: string, Version: string) => ({ get: async <T>() => ({ Components: [{ Name, Version }] }) as T })

test('the command refuses a new label that tasks need for dockerd, but neither a stored one nor shoald', async (t) => {
  const json = { Labels: { [ADDRESS_JOB_LABEL]: 'true' } }
  await t.throwsAsync(checkLabelSupport(daemon('Engine', '28.0.0'), [{ spec: json }]), {
    message: /would ignore the label/,
  })
  await t.notThrowsAsync(checkLabelSupport(daemon('Engine', '28.0.0'), [{ spec: json, stored: json }]))
  await t.notThrowsAsync(checkLabelSupport(daemon('shoald', '0.9.0'), [{ spec: json }]))
})

test('a feature of this release is refused while a manager has the previous one', async (t) => {
  const lab = await ControlLab.create()
  t.true(managersSupport(lab.store.view(), 'raft-format-6'))
  await lab.node(
    { role: NodeRole.MANAGER },
    { features: FEATURES.filter((name) => name !== 'raft-format-6'), hostname: 'old' },
  )
  t.false(managersSupport(lab.store.view(), 'raft-format-6'))
  t.throws(() => requireManagers(lab.store.view(), 'raft-format-6', 'this'), {
    message: 'this needs Shoal 0.10.0 or later on all managers: upgrade or demote old',
  })
})
