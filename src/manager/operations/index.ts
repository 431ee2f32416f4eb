export { operations } from './feature.js'
