import { type Feature, forComponent, started } from '../feature/index.js'
import { protectionProblems } from './problems.js'
import { ProtectionReconciler } from './reconciler.js'

/** Whether the data of each volume or group is protected (docs/reference/failover.md, "Protection"). */
export const protection: Feature = {
  problems: [protectionProblems],
  startLoops: (modules) => started(new ProtectionReconciler(forComponent(modules, 'protection'))),
}
