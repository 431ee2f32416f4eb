export { NodeLogs } from './node-logs.js'
