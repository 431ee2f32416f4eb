export { createBuilder } from './classic/builder.js'
export * from './classic/contract.js'
export type * from './client.js'
export type * from './frontend/contract.js'
export {
  checkSyntax,
  contextTree,
  createFrontend,
  frontendOptions,
  frontendOptionsOfAll,
  normalPlatform,
  platformText,
} from './frontend/index.js'
export type * from './graph.js'
export type * from './progress.js'
export { purlOf } from './solver/export/purl.js'
export * from './solver/index.js'
