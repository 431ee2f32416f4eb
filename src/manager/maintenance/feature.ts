import { Maintenance } from '#proto'
import { type Feature, forComponent, started } from '../feature/index.js'
import { requireManagers } from '../objects/index.js'
import { MaintenanceControl } from './maintenance-control.js'
import { MAINTENANCE_FEATURE } from './options.js'
import { pausedProblems, rebootProblems } from './problems.js'
import { MaintenanceReconciler } from './reconciler.js'

/** Upgrades and reboots of the nodes, one at a time. */
export const maintenance: Feature<MaintenanceControl> = {
  admission: {
    requireManagers(view, { cluster }) {
      if (cluster?.rebootSchedule && cluster.rebootSchedule !== view.cluster()?.spec?.rebootSchedule)
        requireManagers(view, MAINTENANCE_FEATURE, '--reboot-schedule')
    },
  },
  problems: [pausedProblems, rebootProblems],
  api: { service: Maintenance, create: (modules) => new MaintenanceControl(modules) },
  startLoops: (modules) => started(new MaintenanceReconciler(forComponent(modules, 'maintenance'))),
}
