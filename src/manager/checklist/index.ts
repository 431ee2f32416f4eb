export { checklist, unavailableChecklist } from './checklist.js'
export type { ChecklistFacts } from './contract.js'
export { hasOwnHealthCheck, isServer } from './service-checks.js'
