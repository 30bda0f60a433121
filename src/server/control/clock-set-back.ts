/** The name and the remedy of the alert for a clock that was set back. The node's log gives the same remedy. */

export const CLOCK_SET_BACK = {
  alert: 'HoldfastClockSetBack',
  action:
    "Check the host's clock, and correct it if it is wrong. Once it is right, run `holdfast cluster accept-clock`.",
} as const
