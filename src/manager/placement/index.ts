export { matchesConstraints, parseConstraint } from './constraints.js'
export { FILTERS, matchesPlatforms } from './filters.js'
export { hostPortsOf, NodeInfo, ServiceCounts } from './node-info.js'
export { placeGroup, preferenceValue } from './placement.js'
export { checkPlacement, placementWarnings, requirePlacementManagers } from './placement-checks.js'
export {
  addResources,
  fits,
  type Reservation,
  reservationsOf,
  reservedBeyond,
  subtractResources,
  totalsOf,
} from './resources.js'
