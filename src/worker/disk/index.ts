export { findConsumers } from './disk-consumers.js'
export { DiskMonitor, withDiskStatus } from './disk-monitor.js'
export { type FileSystem, readFileSystems } from './file-systems.js'
