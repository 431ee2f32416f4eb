export type { Dashboard, DashboardModules, DashboardOptions, LabControl } from './contract.js'
export { startDashboard } from './server.js'
