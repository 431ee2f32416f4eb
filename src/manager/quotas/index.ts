export { checkQuotas } from './check.js'
export { quotas } from './feature.js'
