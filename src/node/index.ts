// The life cycle of a swarm node: init, join, leave, role changes, certificates and recovery.
export { type HostPort, joinHostPort, splitHostPort } from '../common/host-port.js'
export { ClusterNode } from './cluster-node.js'
export { warnWhenFull } from './disk-space.js'
export { NetworkAttacher } from './network-attacher.js'
export { NODE_STATE_COPY, NodeStateStore } from './node-state-store.js'
