export { KINDS, type Kind } from './contract.js'
export type { Api } from './daemon-api.js'
export { type MigrateOptions, migrate, type PreparedMigration, prepare, startContainers } from './docker/migrate.js'
export type { Step } from './step.js'
