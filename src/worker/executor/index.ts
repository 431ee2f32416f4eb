export { createExecutor, type ExecutorModules, type ExecutorOptions } from './executor.js'
export { type NodeResources, nodeMemoryCgroup, nodePids, nodeResources } from './node-resources.js'
