import { Maintenance } from '#proto'
import { type Feature, forComponent, started } from '../feature/index.js'
import { MaintenanceControl } from './maintenance-control.js'
import { pausedProblems, rebootProblems } from './problems.js'
import { MaintenanceReconciler } from './reconciler.js'

/** Upgrades and reboots of the nodes, one at a time. */
export const maintenance: Feature<MaintenanceControl> = {
  problems: [pausedProblems, rebootProblems],
  api: { service: Maintenance, create: (modules) => new MaintenanceControl(modules) },
  startLoops: (modules) => started(new MaintenanceReconciler(forComponent(modules, 'maintenance'))),
}
