// The parts of HAProxy's configuration for a stack's maintenance mode. Pure.
import { MAINTENANCE_MAP, routeField } from './haproxy-maps.js'

/**
 * The frontend's rules, which precede the access rules. They give the request a route whose backend has the error page and
 * no server. So it is not held, and its status does not count as an error of the service's route.
 */
export const MAINTENANCE_RULES: readonly string[] = [
  `http-request set-var(txn.maintenance) ${routeField('maintenance')} unless { ${routeField('maintenance')} -m str none }`,
  'acl in_maintenance var(txn.maintenance) -m found',
  'http-request set-var(txn.address) src,hex if in_maintenance',
  'http-request set-var(txn.address_bytes) var(txn.address),length,div(2) if in_maintenance',
  'acl exempt var(txn.maintenance),concat(:,txn.address_bytes),concat(:,txn.address),map_beg(allow.map) -m found',
  `http-request set-var(txn.route) ${routeField('backend')},map_str(${MAINTENANCE_MAP}) if in_maintenance !exempt || in_maintenance { var(txn.unknown_client) -m found }`,
]
