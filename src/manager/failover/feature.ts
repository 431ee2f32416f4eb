import { type Feature, forComponent, started } from '../feature/index.js'
import { admission } from './admission.js'
import { barrierProblems } from './barrier-problems.js'
import { failoverProblems } from './problems.js'
import { FailoverReconciler } from './reconciler.js'

/** Automatic failover of volumes to their standbys (docs/internals/failover.md). */
export const failover: Feature = {
  admission,
  problems: [failoverProblems, barrierProblems],
  startLoops: (modules) => started(new FailoverReconciler(forComponent(modules, 'failover'))),
}
