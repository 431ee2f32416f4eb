/** The service label that requires the service to survive the failure of any one host. */
export const SURVIVE_LABEL = 'shoal.survive'

/** Any other value may be the user's own. */
export const mustSurviveHost = (labels: Readonly<Record<string, string>> | undefined): boolean =>
  labels?.[SURVIVE_LABEL] === 'host'
