export { availability } from './feature.js'
