export * from './locator.js'
export { needsImage } from './source-selector.js'
export { TagRecorder } from './tag-recorder.js'
