export const HEALTH_LABEL = 'shoal.health'

/** Whether a failing health check leaves the tasks of a service with these annotations running. */
export const usesReadiness = (annotations?: { readonly labels: Readonly<Record<string, string>> } | null): boolean =>
  annotations?.labels[HEALTH_LABEL] === 'readiness'
