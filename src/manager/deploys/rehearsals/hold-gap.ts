// Compares the start of a revision in a rehearsal with how long a cutover holds requests. Pure.
import type { ServiceSpec } from '#proto'
import type { UpdateGap } from '../../../common/api/update-safety.js'
import { secondsText } from '../../../common/index.js'
import { expectedHoldMs, HOLD_MS_MAX, holdMsOf, isNoHold } from '../../../common/rules/request-hold.js'
import { usesGateway } from '../../objects/index.js'
import { holdLabelOf } from '../../project-policy/index.js'

/** A proposed hold is this multiple of the start, since production also has to stop and to take a restore point. */
const PROPOSAL_FACTOR = 1.5
/** A proposed hold is a multiple of this, in ms. */
const PROPOSAL_STEP_MS = 10_000

/** Returns a gap if a start of `startMs` is longer than the shortest hold of the services. A hold that is turned off does not count. */
export function holdGap(specs: readonly ServiceSpec[], startMs: number): UpdateGap | null {
  const labels = specs.filter((spec) => usesGateway({ spec })).map((spec) => holdLabelOf({ spec }))
  const holdMs = Math.min(
    ...labels.filter((label) => !isNoHold(label)).map((label) => holdMsOf(label) || expectedHoldMs(startMs)),
  )
  if (startMs <= holdMs) return null
  const proposalMs = Math.min(HOLD_MS_MAX, Math.ceil((startMs * PROPOSAL_FACTOR) / PROPOSAL_STEP_MS) * PROPOSAL_STEP_MS)
  return {
    Kind: 'hold',
    Cause: `the last start on a copy took ${secondsText(startMs)}, and requests are held for only ${secondsText(holdMs)}, so clients get 503 for the rest of an update`,
    Remedy:
      startMs < HOLD_MS_MAX
        ? `run \`shoal protect --hold ${proposalMs / 1000}s\`, and deploy`
        : 'no hold is that long, so update when few clients are active',
  }
}
