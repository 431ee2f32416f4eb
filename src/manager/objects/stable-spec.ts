import { type Service, UpdateState } from '#proto'

/** Whether an update or a rollback is in progress. */
export const isUpdating = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_UPDATING || updateStatus?.state === UpdateState.ROLLBACK_STARTED

/** Whether an update or a rollback has stopped because its tasks fail. */
export const isPaused = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_PAUSED || updateStatus?.state === UpdateState.ROLLBACK_PAUSED

/** Whether the present specification is the stable one. */
export const hasStableSpec = (service: Service): boolean =>
  service.stableSpec !== null && service.stableSpecVersion?.index === service.specVersion?.index

/** Makes the present specification the stable one. */
export const withStableSpec = (service: Service): Service => ({
  ...service,
  stableSpec: service.spec,
  stableSpecVersion: service.specVersion,
  unstableSpecVersions: service.unstableSpecVersions.filter(({ index }) => index !== service.specVersion?.index),
})

/** Whether a rollback has brought back a specification that was replaced without having become stable. */
export const hasUnstableSpec = (service: Service): boolean =>
  service.unstableSpecVersions.some(({ index }) => index === service.specVersion?.index)
