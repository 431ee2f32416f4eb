// What `swarm restore` changes in the state of a backup.
import { join } from 'node:path'
import { Readable } from 'node:stream'
import test from 'ava'
import { StoreSnapshot, UserRequest, UserRole } from '#proto'
import { nullLogger, systemClock, systemRng } from '../../../src/common/index.js'
import { readBackup, restoreManager } from '../../../src/manager/index.js'
import { newVolume } from '../../../src/manager/volumes/homes.js'
import { ManagerLab } from '../lab.js'

test('the volumes are marked as from a backup, and a user that was removed since is not admitted', async (t) => {
  const lab = await ManagerLab.create()
  t.teardown(() => lab.close())
  const at = lab.managers[0]!
  const { access } = at.manager.features
  await access.enable({ names: [], port: 0, isSshOnly: true })
  await access.create(UserRequest.create({ name: 'ann', role: UserRole.ADMIN }))
  const backup = await readBackup(Readable.from(await at.manager.backup()), null)
  const state = { ...StoreSnapshot.decode(backup.state), volumes: [newVolume('v1', 'db', {})] }
  await access.remove('ann')
  await at.manager.stop()

  const dir = join(lab.dir, 'restored')
  const { identity } = await restoreManager(
    { ...backup, state: StoreSnapshot.encode(state) },
    { dir, advertiseAddress: at.address },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  const restored = { ...at, identity, dir }
  lab.managers.push(restored)
  await lab.restart(restored)
  const { directory } = restored.manager.features.access
  await t.throwsAsync(directory.authenticate({ kind: 'name', name: 'ann' }), {
    message: /user ann is disabled, because the cluster was restored from a backup/,
  })
  t.like(directory.view().get('volume', 'v1'), { isFromBackup: true })
})
