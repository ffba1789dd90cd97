select no from {schema}.outbox_undo_action_v1($1) no where no is not null
