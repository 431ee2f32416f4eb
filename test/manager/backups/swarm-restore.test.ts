// What `swarm restore` changes in the state of a backup.

import { join } from 'node:path'
import { Readable } from 'node:stream'
import test from 'ava'
import {
  MaintenanceAction,
  MaintenanceOperation,
  MaintenanceRequest,
  MaintenanceState,
  MaintenanceStep,
  Node,
  NodeAvailability,
  NodeSpec,
  OperationState,
  StepPhase,
  StoreSnapshot,
  UserRequest,
  UserRole,
} from '#proto'
import { nullLogger, systemClock, systemRng } from '../../../src/common/index.js'
import { readBackup, restoreManager } from '../../../src/manager/index.js'
import { clusterMs, millis } from '../../../src/manager/objects/index.js'
import { newVolume } from '../../../src/manager/volume-model/homes.js'
import { ManagerLab } from '../lab.js'

test('the cluster time continues, the volumes are marked as from a backup, and a user that was removed since is not admitted', async (t) => {
  const lab = await ManagerLab.create()
  t.teardown(() => lab.close())
  const at = lab.managers[0]!
  const { access } = at.manager.features
  await access.enable({ names: [], port: 0, isSshOnly: true })
  await access.create(UserRequest.create({ name: 'ann', role: UserRole.ADMIN }))
  const backup = await readBackup(Readable.from(await at.manager.backup()), null)
  const saved = StoreSnapshot.decode(backup.state)
  const chain = { ...saved.chain!, clusterMs: saved.chain!.clusterMs + 7 * 24 * 3_600_000 }
  const state = { ...saved, chain, volumes: [newVolume('v1', 'db', {})] }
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
  await restored.manager.features.access.remove('ann')
  const { updatedAt } = directory.view().cluster()!.meta!
  t.true(clusterMs(updatedAt) >= chain.clusterMs && millis(updatedAt) <= systemClock.now())
})

test('an upgrade or reboot that ran during the backup does not continue', async (t) => {
  const lab = await ManagerLab.create()
  t.teardown(() => lab.close())
  const at = lab.managers[0]!
  const backup = await readBackup(Readable.from(await at.manager.backup()), null)
  await at.manager.stop()
  const saved = StoreSnapshot.decode(backup.state)
  const worker = Node.create({
    id: 'w1',
    meta: saved.nodes[0]!.meta,
    spec: NodeSpec.create({ availability: NodeAvailability.DRAIN }),
    maintenanceRequest: MaintenanceRequest.create({ id: 'r', action: MaintenanceAction.MAINTENANCE_REBOOT }),
  })
  const step = MaintenanceStep.create({
    nodeId: 'w1',
    phase: StepPhase.STEP_REBOOTING,
    deadlineMs: Number.MAX_SAFE_INTEGER,
    setAvailability: NodeAvailability.DRAIN,
    previousAvailability: NodeAvailability.ACTIVE,
  })
  const maintenance = MaintenanceState.create({ operation: MaintenanceOperation.create({ steps: [step] }) })
  const state = { ...saved, clusters: [{ ...saved.clusters[0]!, maintenance }], nodes: [...saved.nodes, worker] }

  const dir = join(lab.dir, 'restored')
  const { identity } = await restoreManager(
    { ...backup, state: StoreSnapshot.encode(state) },
    { dir, advertiseAddress: at.address },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  const restored = { ...at, identity, dir }
  lab.managers.push(restored)
  await lab.restart(restored)
  const { operation } = await restored.manager.features.maintenance.status()
  t.is(operation!.state, OperationState.OPERATION_CANCELLED)
  t.like(restored.manager.features.access.directory.view().get('node', 'w1'), {
    maintenanceRequest: null,
    spec: { availability: NodeAvailability.ACTIVE },
  })
})
