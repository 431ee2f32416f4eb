export type { MaintenanceApi, MaintenancePlan } from './contract.js'
export { maintenance } from './feature.js'
export { withMaintenanceCancelled } from './restore.js'
