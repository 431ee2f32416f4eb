/** Names of the Container Device Interface (CDI): "vendor.com/class=device". */
const KIND = '[A-Za-z](?:[\\w.-]*[A-Za-z0-9])?/[A-Za-z](?:[\\w.-]*[A-Za-z0-9])?'
const DEVICE = '[A-Za-z0-9](?:[\\w.:-]*[A-Za-z0-9])?'

/** Regular expressions for the two parts of a name. */
export const CDI_PATTERNS = { kind: `^${KIND}$`, device: `^${DEVICE}$` } as const

const QUALIFIED = new RegExp(`^${KIND}=${DEVICE}$`)

/** Whether the text is the fully qualified name of a CDI device, such as "nvidia.com/gpu=0". */
export const isCdiName = (text: string | undefined): boolean => QUALIFIED.test(text ?? '')
