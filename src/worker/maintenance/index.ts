export { MaintenanceAgent, withMaintenance } from './maintenance-agent.js'
export { PackageUploads } from './package-uploads.js'
export { SystemdHost } from './systemd-host.js'
