export { admitAutoscale } from './admission.js'
export { Autoscaler } from './autoscaler.js'
export { decisionText } from './explain.js'
export { autoscaleProblems } from './problems.js'
