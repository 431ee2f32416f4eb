import { MaintenanceKind, OperationState, StartMaintenanceRequest, StepPhase, UpgradePackage } from '#proto'
import { conflict } from '../../../../src/common/index.js'
import { expectEffect } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import { eventCheck } from './tasks.js'

/** Resolves with the hosts of the operation when it has completed. */
async function run({ sim }: StepContext, fields: Partial<StartMaintenanceRequest>): Promise<Host[]> {
  const { id } = await sim.call(({ features }) => features.maintenance.start(StartMaintenanceRequest.create(fields)))
  const current = () => sim.view().cluster()!.maintenance!.operation!
  await sim.until(
    'the maintenance has ended',
    () => current().id !== id || current().state !== OperationState.OPERATION_RUNNING,
  )
  if (current().id !== id || current().state !== OperationState.OPERATION_COMPLETED)
    throw conflict('notCompleted', current().message)
  return current().steps.flatMap(({ nodeId, phase }) => (phase === StepPhase.STEP_DONE && sim.host(nodeId)) || [])
}

export const maintenance: Workload = {
  features: ['maintenance'],
  actions: [
    {
      name: 'reboot',
      async run(context) {
        for (const host of await run(context, { kind: MaintenanceKind.KIND_REBOOT }))
          expectEffect(context, host.boots > 0, `${host.name} has not rebooted`)
      },
    },
    {
      name: 'upgrade',
      async run(context) {
        const patch = context.sim.next('version')
        const version = `0.3.${patch}`
        const digest = patch % 2 === 1 ? `sha256:${patch}` : null
        const packages = digest
          ? [UpgradePackage.create({ name: 'shoal.deb', digest, version, architecture: 'amd64' })]
          : []
        for (const host of await run(context, { kind: MaintenanceKind.KIND_UPGRADE, version, packages }))
          expectEffect(
            context,
            host.version === version && host.upload === digest,
            `${host.name} has ${host.version} from ${host.upload ?? 'apt'}`,
          )
      },
    },
    { name: 'roll back upgrade', run: (context) => run(context, { kind: MaintenanceKind.KIND_ROLLBACK }) },
    { name: 'finalize', run: ({ sim }) => sim.call(({ features }) => features.maintenance.finalize()) },
    {
      name: 'cancel maintenance',
      run: ({ sim, rng }) => sim.call(({ features }) => features.maintenance.cancel({ isReboot: rng.random() < 0.5 })),
    },
  ],
  checks: [
    eventCheck('one-node-at-a-time', function* ({ kind, object }) {
      const steps = kind === 'cluster' ? (object.maintenance?.operation?.steps ?? []) : []
      const busy = steps.filter(({ phase }) => phase >= StepPhase.STEP_INSTALLING && phase <= StepPhase.STEP_VERIFYING)
      if (busy.length > 1) yield 'two nodes are in progress'
    }),
  ],
  explains: (_, { kind }) => kind === 'maintenance_paused',
}
