import { legoFailure, legoMissing } from '../../../src/manager/gateway/lego-errors.js'
import type { DnsChallenge, DnsProvider, DnsSolver } from '../../../src/manager/objects/index.js'
import type { FakeCa } from './fake-ca.js'

/** lego with a provider that takes the variable API_TOKEN, and refuses a record that exists already. */
export class FakeLego implements DnsSolver {
  token = 'first-token'
  isInstalled = (): boolean => true
  propagate = async (_signal: AbortSignal): Promise<void> => {}

  constructor(private readonly ca: () => FakeCa) {}

  async checkProvider(): Promise<void> {
    if (!this.isInstalled()) throw legoMissing()
  }

  async withRecord<T>(
    provider: DnsProvider,
    { name, token }: DnsChallenge,
    signal: AbortSignal,
    use: () => Promise<T>,
  ): Promise<T> {
    await this.checkProvider()
    const [{ records }, record, given] = [this.ca(), `${name} ${token}`, provider.variables.API_TOKEN]
    if (given !== this.token) throw legoFailure(`invalid token ${given}`, provider, name)
    if (records.has(record)) throw legoFailure('the record exists', provider, name)
    records.add(record)
    try {
      await this.propagate(signal)
      return await use()
    } finally {
      records.delete(record)
    }
  }
}
