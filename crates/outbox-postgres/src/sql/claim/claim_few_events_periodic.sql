{claim_few_events}
{periodic_condition}
