// The name by which alerts call a cluster. It is a label of the swarm, since Docker's API always names a swarm "default".
import { invalid } from '../errors.js'

export const CLUSTER_NAME_LABEL = 'cluster-name'

/** It goes into HTTP headers and chat messages, so it is ASCII without markup. */
const CLUSTER_NAME = /^[a-z\d](?:[a-z\d.-]{0,61}[a-z\d])?$/i

/** Returns the cluster's name among the swarm's labels, or "" if it has no valid one. */
export function clusterNameIn(labels: Readonly<Record<string, string>> = {}): string {
  const name = labels[CLUSTER_NAME_LABEL] ?? ''
  return CLUSTER_NAME.test(name) ? name : ''
}

/** Returns the labels. @throws invalid if they have a name that is not valid */
export function withValidClusterName(labels: Record<string, string>): Record<string, string> {
  const name = labels[CLUSTER_NAME_LABEL]
  if (!name || clusterNameIn(labels)) return labels
  throw invalid(
    'badClusterName',
    `invalid cluster name ${JSON.stringify(name)}: use up to 63 letters, digits, "-" and ".", with a letter or digit at each end`,
  )
}
