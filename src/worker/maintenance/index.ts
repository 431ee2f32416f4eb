export { MaintenanceAgent, withMaintenance } from './maintenance-agent.js'
export { SystemdHost } from './systemd-host.js'
