import type { ReadView } from '../store/index.js'

/** The images that services name now, or would be rolled back to, whether or not they have tasks. */
export const imagesOfServices = (view: Pick<ReadView, 'list'>): string[] => [
  ...new Set(
    view
      .list('service')
      .flatMap((s) => (s.pendingDelete ? [] : [s.spec, s.previousSpec]))
      .flatMap((spec) => spec?.task?.container?.image || []),
  ),
]
