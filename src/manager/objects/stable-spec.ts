import { type Service, type ServiceSpec, UpdateState } from '#proto'

/** Whether an update or a rollback is in progress. */
export const isUpdating = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_UPDATING || updateStatus?.state === UpdateState.ROLLBACK_STARTED

/** Whether an update or a rollback has stopped because its tasks fail. */
export const isPaused = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_PAUSED || updateStatus?.state === UpdateState.ROLLBACK_PAUSED

/** The last specification that worked. If none is recorded, the one before an unfinished update is taken for it. */
export function stableSpecOf(service: Service): ServiceSpec | null {
  const state = service.updateStatus?.state
  const isUnfinished = state === UpdateState.UPDATE_UPDATING || state === UpdateState.UPDATE_PAUSED
  return service.stableSpec ?? (isUnfinished ? service.previousSpec : service.spec)
}
