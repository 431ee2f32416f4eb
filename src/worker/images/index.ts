export * from './images.js'
export type { NodePlace } from './place.js'
export { listServiceImages } from './ways.js'
