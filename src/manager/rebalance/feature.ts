import { Rebalance } from '#proto'
import { type Feature, forComponent, started } from '../feature/index.js'
import { checkPlacement, placementWarnings } from '../placement/placement-checks.js'
import { AutoRebalancer } from './auto-rebalancer.js'
import { MoveExecutor } from './move-executor.js'
import { RebalanceControl } from './rebalance-control.js'

/** Moves of running tasks, and the placement labels that they follow. */
export const rebalance: Feature<RebalanceControl> = {
  admission: {
    validateService(tx, { next, isRollback }) {
      if (!isRollback) checkPlacement(tx, { id: next.id, spec: next.spec! })
    },
    serviceWarnings: placementWarnings,
  },
  api: { service: Rebalance, create: (modules) => new RebalanceControl(modules) },
  startLoops(given) {
    const modules = forComponent(given, 'rebalance')
    return started(new MoveExecutor(modules), new AutoRebalancer(modules))
  },
}
