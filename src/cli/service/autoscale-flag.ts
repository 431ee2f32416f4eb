import { ShoalOnlyError } from '../../common/api/engine-client.js'
import { AUTOSCALE_LABEL } from '../../common/rules/autoscale.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { needsShoal } from '../versioned-options.js'

/** The value of `--autoscale` that turns autoscaling off. */
const NONE = 'none'

/** The labels of a service after `--autoscale VALUE`. The managers check the value. */
export function withAutoscale(labels: object | undefined, value: string): Record<string, string> {
  const next: Record<string, string> = { ...labels, [AUTOSCALE_LABEL]: value }
  if (value === NONE) delete next[AUTOSCALE_LABEL]
  return next
}

/** dockerd would store the label and ignore it. It does not have the route for usage either. @throws Exit */
export async function checkAutoscaleSupport(api: Api, { autoscale }: Record<string, unknown>): Promise<void> {
  if (autoscale === undefined || autoscale === NONE) return
  // Any other error is that of the missing parameter, or comes again with the request itself.
  const error = await api.get('/shoal/usage').catch((e: unknown) => e)
  if (error instanceof ShoalOnlyError) throw new Exit(1, needsShoal('--autoscale', api.host))
}
