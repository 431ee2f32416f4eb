export { createExecutor, type ExecutorModules, type ExecutorOptions } from './executor.js'
export { type NodeResources, nodeResources } from './node-resources.js'
