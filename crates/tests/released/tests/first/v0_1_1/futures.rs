//! The futures that programs spawn stay `Send`. The API listings cannot see that. This file only has to compile.

use headwater_exactly_once::{ExactlyOnce, exactly_once};
use std::future::Ready;

fn any<T>() -> T {
    unreachable!()
}

fn is_send(_: impl Future + Send) {}

/// Checks functions of a type. `_` stands for any argument, also for `self`. The other arguments are generic.
macro_rules! assert_send {
    (@argument _) => { any() };
    (@argument stop) => { any::<Ready<()>>() };
    (@argument options) => { any::<headwater_broker::BrokerOptions>() };
    (@argument operation) => { any::<headwater_client::admin::CreateTopics>() };
    (@argument request) => { any::<&headwater_protocol::messages::metadata::MetadataRequest>() };
    (@argument $value:tt) => { $value };
    ($owner:ty: $($function:ident($($argument:tt),*))*) => {
        $(is_send(<$owner>::$function($(assert_send!(@argument $argument)),*));)*
    };
}

/// The registry's calls are `Sync` too.
fn registry_futures(registry: &headwater_registry_client::RegistryClient) {
    fn is_sync(_: impl Future + Sync) {}
    is_sync(registry.by_id(1));
    is_sync(registry.parse("", any()));
    is_sync(registry.schema(any()));
}

fn futures(streams: headwater_streams::StreamsHandle, exactly: ExactlyOnce<Ready<()>>) {
    assert_send! { headwater_client::AdminClient:
        describe_acls(_, _) create_acls(_, _) delete_acls(_, _) create_topics(_, _)
        delete_topics(_, _) create_partitions(_, _) list_topics(_) describe_topics(_, [])
        describe_configs(_, _) alter_configs(_, _) describe_cluster(_, _) list_offsets(_, _)
        delete_records(_, _) describe_log_dirs(_, _) alter_replica_log_dirs(_, _)
        alter_partition_reassignments(_, _) list_partition_reassignments(_, _) elect_leaders(_, _)
        describe_quorum(_) add_raft_voter(_, _) remove_raft_voter(_, _) unregister_broker(_, _)
        update_features(_, _) describe_producers(_, []) list_transactions(_, _)
        describe_transactions(_, []) abort_transaction(_, _) list_config_resources(_, [])
        list_groups(_, _, _) describe_groups(_, []) list_group_offsets(_, _)
        alter_group_offsets(_, _) delete_group_offsets(_, _) delete_groups(_, _)
        remove_group_members(_, _) broker_versions(_) describe_scram_users(_)
        set_scram_password(_, _, _, _, _) delete_scram_password(_, _, _) describe_quotas(_, _)
        alter_quotas(_, _, _) create_delegation_token(_, _) describe_delegation_tokens(_)
        renew_delegation_token(_, _, _) expire_delegation_token(_, _, _) run(_, operation)
    }
    assert_send! { headwater_client::Client:
        refresh(_, _) find_coordinators(_, _) connection_to(_, _) connection(_, _) run(_, operation)
        call(_, _, request)
    }
    assert_send! { headwater_consumer::Consumer:
        poll_batch(_) poll_until_revoked(_) group_member(_) poll_one(_) offsets_for_times(_, [])
        committed(_, []) close(_) partitions(_, _) until_end(_)
    }
    assert_send! { headwater_consumer::ConsumerHandle:
        offsets_for_times(_, []) committed(_, [])
    }
    assert_send! { headwater_consumer::TypedConsumer<String, String>:
        poll_one(_) poll_batch(_)
    }
    assert_send! { headwater_consumer::UntilEnd:
        next_batch(_)
    }
    assert_send! { headwater_producer::Producer:
        send(_, _) flush(_) close(_, _) partitions(_, _)
    }
    assert_send! { headwater_producer::TransactionalProducer:
        new(_, _) with_config(_) with_security(_, _) with_transport(_, _) on(_, _) settle_commit(_)
        close(_) from_properties([("", "")])
    }
    assert_send! { headwater_producer::Transaction:
        send(_, _) commit_offsets(_, _, _) commit(_) abort(_)
    }
    assert_send! { headwater_producer::OwnedTransaction:
        send(_, _) commit_offsets(_, _, _) commit(_) abort(_)
    }
    assert_send! { headwater_producer::TypedProducer<str, str>:
        send(_, _, _) send_with(_, _, _, _)
    }
    assert_send! { headwater_streams::Streams:
        run(_) run_until(_, stop)
    }
    assert_send! { headwater_registry_client::RegistryClient:
        contexts(_) subjects(_, _, _) versions(_, _, _) version(_, _, _, _) by_id(_, _)
        by_guid(_, _) register(_, _, _) register_exactly(_, _) lookup(_, _, _) check(_, _, _, _)
        config(_, _) set_config(_, _, _) delete_config(_, _) mode(_, _) set_mode(_, _, _)
        delete_mode(_, _) delete_subject(_, _, _) delete_version(_, _, _, _) export(_) import(_, _)
    }
    assert_send! { headwater_registry_client::RecordReader:
        open(_, _, _)
    }
    assert_send! { headwater_registry_client::RecordWriter:
        latest(_, _, _, _) with_id(_, _, _) with_schema(_, _, _, _, _)
    }
    assert_send! { headwater_registry_client::SchemaCodec<String>:
        encode(_, _, _) decode(_, _) decode_with_header(_, _, _)
    }
    assert_send! { headwater_broker::Broker:
        start(options) start_until(options, stop) stopped_by_itself(_) shutdown(_)
    }
    assert_send! { headwater_registry::Registry:
        start(_) failed(_) shutdown(_)
    }
    assert_send! { headwater_connect::Worker:
        run(_) start(_)
    }
    assert_send! { headwater_connect::RunningWorker:
        failed(_) shutdown(_)
    }
    assert_send! { headwater_sql::SqlServer:
        start(_) failed(_) shutdown(_)
    }
    assert_send! { headwater_rest::RestProxy:
        start(_) shutdown(_)
    }
    assert_send! { headwater_console::Console:
        bind(_) serve(_, stop)
    }
    is_send(streams.get::<String>("", ""));
    is_send(streams.windows::<String>("", ""));
    is_send(exactly_once(any(), any(), async |_, _| Ok(())));
    is_send(exactly.run(any(), any(), async |_, _| Ok(())));
}
