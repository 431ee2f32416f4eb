import { Store } from './store.js'

/** The value of the parameter `since` for each range. */
export const SINCE = { '1 hour': '1h', '6 hours': '6h', '24 hours': '24h', '7 days': '168h' } as const
export type TimeRange = keyof typeof SINCE
export const TIME_RANGES = Object.keys(SINCE) as readonly TimeRange[]

/** It stays the same from one chart to the next. */
export const chartRangeStore = new Store<TimeRange>('1 hour')
