export { matchesConstraints, parseConstraint } from '../objects/index.js'
export { FILTERS } from './filters.js'
export { importedSlots } from './imported-slots.js'
export { hostPortsOf, NodeInfo, ServiceCounts } from './node-info.js'
export { placeGroup, preferenceValue } from './placement.js'
export { checkPlacement, placementWarnings } from './placement-checks.js'
export { hasPlacementLabels } from './placement-labels.js'
export { PlacementPolicies } from './placement-policies.js'
export {
  addResources,
  fits,
  isEmptyReservation,
  type Reservation,
  reservationsOf,
  reservedBeyond,
  subtractResources,
  totalsOf,
} from './resources.js'
