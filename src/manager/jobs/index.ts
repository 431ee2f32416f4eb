export { jobs } from './feature.js'
