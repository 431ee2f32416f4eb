export * from './locator.js'
export { needsImage } from './source-selector.js'
