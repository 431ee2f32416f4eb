// A manager drops the fields and objects that it does not know. `requireManagers` refuses a feature while such a manager
// exists, and this refuses such a manager once the feature is in use.

import { conflict } from '../../common/index.js'
import { type FeatureName, versionNeededFor } from '../../common/rules/features.js'
import { usesSiteOptions } from '../objects/gateway.js'
import { isDeploying } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'

interface StoredFeature {
  readonly feature: FeatureName
  /** The name of the stored state in an error message. */
  readonly what: string
  readonly isInUse: (view: ReadView) => boolean
}

/** The features of this release that have stored state. */
const STORED_FEATURES: readonly StoredFeature[] = [
  {
    feature: 'verified-updates',
    what: 'the state of a deploy in progress',
    isInUse: (view) => view.list('deployment').some((deployment) => isDeploying(deployment) && deployment.verification),
  },
  {
    feature: 'gateway-site-options',
    what: "the gateway's headers, redirects, rate limits and maintenance mode",
    isInUse: usesSiteOptions,
  },
  {
    feature: 'local-files',
    what: "what the projects' records have about their repositories and local files",
    isInUse: (view) => view.list('projectRecord').some(({ manifest }) => manifest?.checkout),
  },
  {
    feature: 'automatic-rollback',
    what: "the record of a project's automatic rollback",
    isInUse: (view) => view.list('projectRecord').some(({ automaticRollback }) => automaticRollback),
  },
]

/**
 * Checks a node that is about to become a manager, by a join token or by promotion.
 *
 * @param node for the message: its host name, or "this node"
 * @throws conflict `nodeTooOld`
 */
export function requireStoredFeatures(view: ReadView, node: string, features: readonly string[]): void {
  const missing = STORED_FEATURES.find(({ feature, isInUse }) => !features.includes(feature) && isInUse(view))
  if (!missing) return
  throw conflict(
    'nodeTooOld',
    `${node} runs a version of Shoal that would drop ${missing.what} as a manager: upgrade it to ${versionNeededFor(missing.feature)} first`,
  )
}
