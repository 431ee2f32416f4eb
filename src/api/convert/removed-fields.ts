/** Takes the fields that API 1.52 has removed out of responses. Pure. */
type Fields = Record<string, unknown>

const without = (object: unknown, isRemoved: (field: string, value: unknown) => boolean): Fields =>
  Object.fromEntries(Object.entries(object as Fields).filter(([field, value]) => !isRemoved(field, value)))

const isEmpty = (value: unknown): boolean =>
  value === '' || value === null || (typeof value === 'object' && Object.keys(value).length === 0)

const NETWORK_SETTINGS = ['SandboxID', 'SandboxKey', 'Ports', 'Networks']

/** An inspected container. Addresses are only below `Networks`. */
export const currentContainer = (shown: Fields): Fields => ({
  ...shown,
  Config: without(shown.Config, (field, value) => field === 'MacAddress' || (field === 'OnBuild' && isEmpty(value))),
  HostConfig: without(shown.HostConfig, (field) => field === 'KernelMemory' || field === 'KernelMemoryTCP'),
  NetworkSettings: without(shown.NetworkSettings, (field) => !NETWORK_SETTINGS.includes(field)),
})

const OPTIONAL_IN_IMAGE = ['Parent', 'Comment', 'DockerVersion', 'Author']

/** An inspected image. What is not set is left out. */
export const currentImage = (shown: object): Fields => ({
  ...without(shown, (field, value) => OPTIONAL_IN_IMAGE.includes(field) && isEmpty(value)),
  Config: without((shown as Fields).Config, (_, value) => isEmpty(value)),
})

/** An event. */
export const currentEvent = (shown: object): Fields =>
  without(shown, (field) => ['status', 'id', 'from'].includes(field))

/** An element of the list of networks. */
export const currentNetworkSummary = (shown: object): Fields => without(shown, (field) => field === 'Containers')
