// Apollo Server with the plugin in the manual, and Apollo Client with automatic persisted queries.
import { hash } from 'node:crypto';
import { ApolloClient, HttpLink, InMemoryCache, gql } from '@apollo/client';
import { PersistedQueryLink } from '@apollo/client/link/persisted-queries';
import { ApolloServer } from '@apollo/server';
import { startStandaloneServer } from '@apollo/server/standalone';

let payments = 0;
const typeDefs = 'type Query { name: String } type Mutation { pay(amount: Int): Int }';
const resolvers = { Mutation: { pay: () => ++payments } };

// `recipe` is source code that defines the constant `server`.
export async function server(recipe) {
  const create = new Function('ApolloServer', 'typeDefs', 'resolvers', `${recipe}; return server;`);
  const listen = { host: '127.0.0.1', port: 0 };
  const { url } = await startStandaloneServer(create(ApolloServer, typeDefs, resolvers), { listen });
  return { listening: true, address: () => new URL(url) };
}

// Sends a mutation, and returns the number of the payment.
export async function pay(uri, key, amount) {
  const http = new HttpLink({ uri, headers: { 'Idempotency-Key': key } });
  const link = new PersistedQueryLink({ sha256: (text) => hash('sha256', text) }).concat(http);
  const mutation = gql(`mutation { pay(amount: ${amount}) }`);
  return (await new ApolloClient({ link, cache: new InMemoryCache() }).mutate({ mutation })).data.pay;
}
