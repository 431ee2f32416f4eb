export { failover } from './feature.js'
