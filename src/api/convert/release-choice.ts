import type { FastifyRequest } from 'fastify'
import { ReleaseAction, type ReleaseChoice } from '#proto'
import { requireOneChoice } from '../../common/rules/release-choice.js'
import { bool, type Query, text } from '../query.js'

/** Reads what a restore does with data of another release. @throws invalid */
export function releaseChoiceFrom(request: FastifyRequest): ReleaseChoice {
  const query = request.query as Query
  const [withRelease, runJobs, keepData] = ['withRelease', 'runJobs', 'keepData'].map((name) => bool(query, name))
  requireOneChoice({ withRelease, runJobs, keepData })
  const common = { deploymentId: text(query, 'deployment'), user: request.scope?.caller.user ?? '' }
  if (withRelease) return { action: ReleaseAction.RELEASE_ACTION_ROLL_BACK, ...common }
  if (runJobs) return { action: ReleaseAction.RELEASE_ACTION_RUN_JOBS, ...common }
  const action = keepData ? ReleaseAction.RELEASE_ACTION_KEEP_DATA : ReleaseAction.RELEASE_ACTION_REFUSE
  return { action, ...common }
}
