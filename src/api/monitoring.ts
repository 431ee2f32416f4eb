import { unavailable } from '../common/index.js'
import type { Monitoring } from '../manager/index.js'
import type { ApiModules } from './contract.js'

/** The monitoring components of this node's manager. @throws unavailable, with Docker's message, if it has none */
export function monitoringOf({ cluster }: ApiModules): Monitoring {
  cluster.control()
  const monitoring = cluster.monitoring()
  if (!monitoring) throw unavailable('starting', 'this manager is starting; try again')
  return monitoring
}
