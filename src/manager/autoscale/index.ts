export { Autoscaler } from './autoscaler.js'
export { decisionText } from './explain.js'
export { requireManagersForAutoscale } from './validate.js'
