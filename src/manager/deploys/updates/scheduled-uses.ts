// Chooses the images that scheduled updates may change, and the command for the others (docs/internals/updates.md). Pure.
import { hasRehearseSetting } from '../../../common/rules/rehearse-setting.js'
import type { ReadView } from '../../store/index.js'
import { omittedOf } from '../copies/copied-service.js'
import type { TagUse } from '../projects/tags.js'
import { chooseUpdateMethod } from '../rehearsals/update-method.js'
import { servicesOf } from '../stacks/steps.js'

/**
 * Returns the uses without the tags of the services that a rehearsal leaves out. Other services with such a tag are not updated
 * either, since a project has one image for each name.
 */
export function scheduledUses(view: ReadView, stack: string, uses: readonly TagUse[]): TagUse[] {
  const omitted = omittedOf(servicesOf(view, stack).map(({ spec }) => spec!))
  const skipped = new Set(uses.flatMap(({ service, image }) => (omitted.has(service) ? image : [])))
  return uses.filter(({ image }) => !skipped.has(image))
}

/** Returns the flags with which a deploy of newer images would be accepted, and be rehearsed if it can. */
export function rehearsalFlags(view: ReadView, stack: string): string[] {
  if (chooseUpdateMethod({ view, stack }).method !== 'refused') return ['--rehearse']
  if (chooseUpdateMethod({ view, stack }, '--skip-copy').method !== 'refused') return ['--skip-copy']
  return hasRehearseSetting(view.get('projectRecord', stack)?.manifest) ? ['--no-rehearse'] : []
}
