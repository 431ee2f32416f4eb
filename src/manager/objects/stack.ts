import type { Annotations } from '#proto'
import { STACK_LABEL } from '../../common/index.js'

/** The specification of a service, network, secret or config. */
interface LabelledSpec {
  readonly annotations: Pick<Annotations, 'labels'> | null
}

/** "" for an object outside all stacks. */
export const stackOf = (spec: LabelledSpec | null | undefined): string => spec?.annotations?.labels[STACK_LABEL] ?? ''
