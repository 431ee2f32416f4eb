export { secretEnv } from './feature.js'
export * from './providers.js'
