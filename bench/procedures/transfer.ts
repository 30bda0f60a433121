/** A transfer between two accounts, which reads both before it writes them. */

import type { Table } from '../order-entry/workload.ts'

export const ACCOUNTS = { schema: { owner: 'string', balance: 'integer' } } as const
export const NO_FUNDS = new Error('the account has too little money')

export type Account = { readonly id: number; readonly owner: string; readonly balance: number }
export type Transfer = { readonly from: number; readonly to: number; readonly amount: number }

export async function transferIn(accounts: Table<Account>, { from, to, amount }: Transfer): Promise<void> {
  const [payer, payee] = (await accounts.get([from, to], { fields: ['balance'] })) as [Account, Account]
  if (payer.balance < amount) throw NO_FUNDS
  await accounts.update([from], { balance: payer.balance - amount })
  await accounts.update([to], { balance: payee.balance + amount })
}
