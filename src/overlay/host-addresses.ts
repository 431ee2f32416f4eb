import type { HostAddress } from './contract.js'
import type { NetNative } from './native.js'

/** The host's addresses. They are listed again only after a change, since each container adds one to the list. */
export class HostAddresses {
  #last: { readonly version: number; readonly addresses: readonly HostAddress[] } | null = null

  constructor(private readonly native: Pick<NetNative, 'netAddresses' | 'netAddressVersion'>) {}

  async list(): Promise<readonly HostAddress[]> {
    const version = this.native.netAddressVersion()
    if (this.#last?.version !== version) this.#last = { version, addresses: await this.native.netAddresses(null) }
    return this.#last.addresses
  }
}
