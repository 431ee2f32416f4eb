export { NodeBackups } from './node-backups.js'
