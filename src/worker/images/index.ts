export * from './images.js'
export type { SwarmContext } from './place.js'
export { listServiceImages } from './ways.js'
